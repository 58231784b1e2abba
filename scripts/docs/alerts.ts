import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

interface Rule {
  alert?: string;
  for?: string;
  labels: { severity: string };
  annotations: { summary: string };
}

/** Returns the table of the alerts, with the pages first. */
export function alerts(): string[] {
  const { groups } = parse(readFileSync('charts/kask/files/rules.yml', 'utf8')) as {
    groups: { rules: Rule[] }[];
  };
  const rows = groups
    .flatMap(({ rules }) => rules.filter(({ alert }) => alert))
    .toSorted((a, b) => a.labels.severity.localeCompare(b.labels.severity))
    .map(({ alert = '', for: delay = 'none', labels, annotations }) => {
      const link = `[${alert}](runbook.md#${alert.toLowerCase()})`;
      return `| ${link} | ${labels.severity} | ${annotations.summary} | ${delay} |`;
    });
  return ['| Alert | Severity | Meaning | Delay |', '| --- | --- | --- | --- |', ...rows];
}
