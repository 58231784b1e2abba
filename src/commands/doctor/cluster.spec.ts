import { Settings } from '../../config/settings.js';
import { checkCommitLog } from './cluster.js';

describe('checkCommitLog', () => {
  it.each([
    [['batch', 'periodic'], 'commitlog_sync is periodic'],
    [['batch', undefined], 'commitlog_sync cannot be read'],
  ])('warns about nodes with %j, and prescribes a repair', async (commitLogSyncs, found) => {
    const results = await checkCommitLog(new Settings(), Promise.resolve({ commitLogSyncs }));
    expect(JSON.stringify(results)).toMatch(new RegExp(`warn.*${found}.*nodetool repair`));
  });
});
