import { refuseNodeRelease } from './node-release.js';

it.each(['20.19.2', '24.22.3', '26.2.0', '26.14.9'])(
  'refuses Node.js %s, and names both releases',
  (release) => {
    expect(refuseNodeRelease(release)).toMatch(
      new RegExp(`needs Node.js 26.15.0 or later, but .+ is ${release}$`),
    );
  },
);

it.each(['26.15.0', '26.15.10', '26.100.0', '27.0.0', '100.0.0'])('accepts Node.js %s', (release) => {
  expect(refuseNodeRelease(release)).toBeUndefined();
});
