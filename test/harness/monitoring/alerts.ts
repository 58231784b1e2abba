import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { REPOSITORY } from '../repository.js';

export interface Rule {
  alert?: string;
  record?: string;
  expr: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
}

export interface InhibitRule {
  source_matchers: string[];
  target_matchers: string[];
  equal: string[];
}

export const RULES_FILE = path.join(REPOSITORY, 'charts/kask/files/rules.yml');
export const INHIBIT_RULES_FILE = path.join(REPOSITORY, 'charts/kask/files/inhibit-rules.yml');

export const { groups: RULE_GROUPS } = parse(readFileSync(RULES_FILE, 'utf8')) as {
  groups: { name: string; rules: Rule[] }[];
};
export const RULES = RULE_GROUPS.flatMap(({ rules }) => rules);
export const ALERT_NAMES = RULES.flatMap(({ alert }) => alert ?? []);
export const { inhibit_rules: INHIBIT_RULES } = parse(readFileSync(INHIBIT_RULES_FILE, 'utf8')) as {
  inhibit_rules: InhibitRule[];
};

const firing = (matchers: string[]) => `ALERTS{${['alertstate="firing"', ...matchers].join()}}`;
const inhibited = ({ source_matchers, target_matchers, equal }: InhibitRule) =>
  `(${firing(target_matchers)} and on (${equal.join()}) ${firing(source_matchers)})`;

export const FIRING = firing([]);
/** The series of the firing alerts that no inhibition rule suppresses. `evaluate` records them. */
export const NOTIFYING = 'notifying';
/**
 * Models the inhibitions of Alertmanager, so that tests can cover hours. inhibition.e2e-spec.ts compares the
 * model with a real Alertmanager.
 */
export const NOTIFYING_RULE = {
  record: NOTIFYING,
  expr: [FIRING, ...INHIBIT_RULES.map(inhibited)].join(' unless '),
};
