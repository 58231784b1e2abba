import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../repository.js';
import { unguardedCommands } from './destructive-commands.js';

const pagesIn = (folder: string, recursive: boolean): string[] =>
  readdirSync(path.join(REPOSITORY, folder), { recursive, encoding: 'utf8' })
    .filter((file) => file.endsWith('.md') && !/node_modules|vendor/.test(file))
    .map((file) => path.join(folder, file));
const PAGES = [
  ...pagesIn('.', false),
  ...['docs', 'charts', 'clients'].flatMap((each) => pagesIn(each, true)),
];
const block = (script: string, language = 'sh'): string => `\`\`\`${language}\n${script}\n\`\`\`\n`;

describe('a command that can destroy something', () => {
  it.each(PAGES)('is refused if it is pasted unchanged from %s', (page) => {
    expect(unguardedCommands(readFileSync(path.join(REPOSITORY, page), 'utf8'))).toEqual([]);
  });

  it.each([
    ['with a real name', block("cqlsh <<EOF\nALTER KEYSPACE sessions WITH replication = {'codfw': 3};\nEOF")],
    ['if only an earlier command has a guard', block(': "${id:?}"\nnodetool removenode "$id"')],
    ['if the block sets its variable', block('table=values\ncqlsh -e "TRUNCATE ${table:?}"')],
    ['if it overwrites the keys', block('openssl rand -base64 32 > /etc/kask/keys')],
    ['in another language', block('DROP TABLE sessions.values;', 'sql')],
    ['in a sentence', 'Run `kask namespace empty other`.'],
    ['in a sentence, with options only', 'Run `nodetool clearsnapshot --all`.'],
  ])('is found %s', (_, markdown) => {
    expect(unguardedCommands(markdown)).toHaveLength(1);
  });
});
