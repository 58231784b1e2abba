import { totalmem } from 'node:os';
import { makeCounterProvider, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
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
  // Unlike `process_cpu_seconds_total`, this includes the time in which the process has work but gets no CPU.
  // So its rate is 1 in a shortage, whatever the CPU limit is.
  makeCounterProvider({
    name: 'kask_event_loop_active_seconds_total',
    help: 'Time in which the event loop was working or waiting for CPU time',
    collect() {
      this.reset();
      this.inc(performance.eventLoopUtilization().active / 1_000);
    },
  }),
];
