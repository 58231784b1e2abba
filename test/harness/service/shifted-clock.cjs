// Shifts the clock of the service by the number of milliseconds in a file.
const { readFileSync } = require('node:fs');

const now = Date.now;

Date.now = () => now() + Number(readFileSync(process.env.KASK_TEST_CLOCK_SHIFT_FILE, 'utf8'));
