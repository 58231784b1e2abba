import { fencesOf } from './manual-blocks.js';

/** Commands that can destroy data, replicas or access. Each pattern ends before the command's target. */
const DESTRUCTIVE = new RegExp(
  [
    /\b(?:ALTER KEYSPACE|ALTER ROLE|TRUNCATE|DROP [A-Z]+|DELETE FROM|REVOKE)\b/,
    /\bnodetool (?:removenode|assassinate|decommission|clearsnapshot|cleanup|truncatehints)\b/,
    /\breplace_address\w*=/,
    /\bnamespace empty\b/,
    /\bkask logout\b/,
    /\bhelm (?:uninstall|delete)\b/,
    /\bkubectl (?:--\S+ \S+ )*delete\b/,
    /\bcompose down (?:--volumes|-v)\b/,
    /\bredis-cli .*\b(?:del|flushall|flushdb)\b/,
    /(?<![\w-])(?:rm|shred) /,
  ]
    .map(({ source }) => source)
    .join('|'),
);
/** Replaces a file that cannot be created again. */
const OVERWRITE = /(?<!>)> *\/etc\/kask\/(?:keys|config\.yaml|cassandra-password|log-secret)(?![\w.])/;

/** Commands that remove only what their own guide has created. */
const HARMLESS = [
  'helm uninstall canary --namespace sessions',
  'helm uninstall canary --namespace sessions --ignore-not-found',
  'kubectl --namespace sessions delete secret cassandra-admin',
  'docker compose down --volumes',
];

/** Returns the commands of a script that can destroy something. */
export function destructiveCommands(script: string): string[] {
  const commands = script.replace(/(?<=[|\\])\n/g, ' ').split('\n');
  return commands.filter(
    (command) => (DESTRUCTIVE.test(command) || OVERWRITE.test(command)) && !HARMLESS.includes(command.trim()),
  );
}

/** Returns the destructive commands of a page that would run if an operator pasted them unchanged. */
export function unguardedCommands(markdown: string): string[] {
  const inBlocks = fencesOf(markdown).flatMap(({ info, text }) =>
    destructiveCommands(text).filter((command) =>
      /^(?:sh|bash)\b/.test(info) ? !isRefusedByShell(command, text) : !hasPlaceholder(command),
    ),
  );
  const prose = markdown.replace(/^ *```[^]*?^ *```/gm, '');
  const inSentences = [...prose.matchAll(/`([^`]+)`/g)].flatMap(([, code = '']) => destructiveCommands(code));
  return [...inBlocks, ...inSentences.filter((command) => !hasPlaceholder(command))];
}

/** An interactive shell continues after a failure, so each command needs its own `${name:?}`. */
function isRefusedByShell(command: string, script: string): boolean {
  if (OVERWRITE.test(command)) return script.includes('set -o noclobber');
  const variables = [...command.matchAll(/\$\{(\w+):\?\}/g)].map(([, name = '']) => name);
  return variables.some((name) => !new RegExp(`(?<!-v )\\b${name}=|\\bfor ${name} `).test(script));
}

/** Whether the command has no arguments, or a placeholder such as `NAME` as its target. */
function hasPlaceholder(command: string): boolean {
  const [, rest] = command.split(DESTRUCTIVE);
  return rest !== undefined && /^$|^ *(?:-\S+ )*(?:[A-Z_]+|…)(?: |$)/.test(rest);
}
