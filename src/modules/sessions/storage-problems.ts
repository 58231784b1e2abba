import { ProblemException, PROBLEMS } from '../../http/problems/problem.exception.js';
import { OverBudgetError } from '../limits/over-budget.error.js';
import { StorageError } from '../storage/storage-error.js';

/**
 * Returns the problem for an error of the storage or of its limits, which know nothing of HTTP. Returns
 * undefined for any other error.
 */
export function toStorageProblem(error: unknown): ProblemException | undefined {
  if (error instanceof OverBudgetError) {
    const headers = { 'retry-after': `${error.retryAfterSeconds}` };
    return new ProblemException('over_budget', error.message, { headers });
  }
  if (!(error instanceof StorageError)) return undefined;
  const detail = `${PROBLEMS[error.kind].detail}: ${error.reason}`;
  return new ProblemException(error.kind, detail, { reason: error.detail && `${detail}: ${error.detail}` });
}
