import { totalmem } from 'node:os';
import { makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { buildInfo } from '../../config/build-info.js';

export const processMetrics = [
  makeGaugeProvider({
    name: 'kask_build_info',
    help: 'Version of the service; the value is always 1',
    labelNames: Object.keys(buildInfo),
    collect() {
      this.set(buildInfo, 1);
    },
  }),
  makeGaugeProvider({
    name: 'kask_memory_limit_bytes',
    help: 'Memory limit of the control group, or +Inf',
    collect() {
      // libuv returns 0 without a limit, or a number above the memory of the machine, such as 2^64.
      const limit = process.constrainedMemory();
      this.set(limit > 0 && limit < totalmem() ? limit : Infinity);
    },
  }),
];
