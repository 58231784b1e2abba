import { MEMORY } from '../../../config/capacity.js';
import { resolveNamespaces } from '../../../config/namespaces/namespaces.js';
import type { Settings } from '../../../config/settings.js';
import { type BudgetOptions, MemoryBudget } from './memory-budget.js';

/** The budgets from which the requests of one port reserve memory. `MEMORY` has their sizes. */
export interface MemoryBudgets {
  /** Request heads, and bodies that are text. */
  readonly heads: MemoryBudget;
  /** Values have two budgets, so that a few large ones cannot cause the refusal of ordinary sessions. */
  readonly smallValues: MemoryBudget;
  readonly largeValues: MemoryBudget;
}

export function createBudgets(settings: Settings, evict: BudgetOptions['evict']): MemoryBudgets {
  const maxValueBytes = Math.max(...resolveNamespaces(settings).map((each) => each.max_value_bytes));
  const maxBytes = Math.max(MEMORY.largeValues.maxBytes, 4 * maxValueBytes);
  return {
    heads: new MemoryBudget({ ...MEMORY.heads, evict }),
    smallValues: new MemoryBudget({ ...MEMORY.smallValues, evict }),
    largeValues: new MemoryBudget({ ...MEMORY.largeValues, maxBytes, evict }),
  };
}
