import { readFileSync } from 'node:fs';

it('has a first line that Linux before 5.1 reads completely', () => {
  expect(readFileSync('src/main.ts').indexOf('\n')).toBeLessThan(127);
});
