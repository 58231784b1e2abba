import { Settings } from '../../config/settings.js';
import { commitLogFindings } from './cluster.js';

describe('commitLogFindings', () => {
  it.each([
    [['batch', 'periodic'], 'commitlog_sync is periodic'],
    [['batch', undefined], 'commitlog_sync cannot be read'],
  ])('warns about nodes with %j, and prescribes a repair', async (commitLogSyncs, found) => {
    const findings = await commitLogFindings(new Settings(), Promise.resolve({ commitLogSyncs }));
    expect(JSON.stringify(findings)).toMatch(new RegExp(`warn.*${found}.*nodetool repair`));
  });
});
