import { type ArgumentsHost, Catch, type ExceptionFilter } from '@nestjs/common';
import { ProblemException, PROBLEMS } from '../../http/problems/problem.exception.js';
import { ProblemFilter } from '../../http/problems/problem.filter.js';
import { OverBudgetError } from '../limits/over-budget.error.js';
import { StorageError } from '../storage/storage-error.js';

/** Chooses the problem for an error of the storage or of its limits, which know nothing of HTTP. */
@Catch(StorageError, OverBudgetError)
export class StorageErrorsFilter implements ExceptionFilter<StorageError | OverBudgetError> {
  constructor(private readonly problems: ProblemFilter) {}

  catch(error: StorageError | OverBudgetError, host: ArgumentsHost): void {
    this.problems.catch(toProblem(error), host);
  }
}

function toProblem(error: StorageError | OverBudgetError): ProblemException {
  if (error instanceof OverBudgetError) {
    const headers = { 'retry-after': `${error.retryAfterSeconds}` };
    return new ProblemException('over_budget', error.message, { headers });
  }
  const detail = `${PROBLEMS[error.kind].detail}: ${error.reason}`;
  return new ProblemException(error.kind, detail, { reason: error.detail && `${detail}: ${error.detail}` });
}
