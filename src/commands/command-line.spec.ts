import { stub } from '../../test/harness/stub.js';
import { Settings } from '../config/settings.js';
import type { CommandContext } from './command-line.js';
import * as doctor from './doctor.js';
import * as empty from './namespace/empty.js';

const settings = Object.assign(new Settings(), { storage: 'third' });
const context = stub<CommandContext>({ source: { load: () => ({ settings, warnings: [] }) } });

it.each([
  ['doctor', () => doctor.run(context)],
  ['namespace empty', () => empty.run(context, ['other'], true)],
])('%s refuses a store that it does not know', async (command, run) => {
  await expect(run()).rejects.toThrow(`'${command}' does not know the storage third`);
});
