import { shuffled } from './load.js';

it('shuffles into each order equally often', () => {
  const orders = Array.from({ length: 6_000 }, () => shuffled(['a', 'b', 'c']).join(''));
  // 1,000 are expected, with a standard deviation of 29.
  for (const order of ['abc', 'acb', 'bac', 'bca', 'cab', 'cba'])
    expect(orders.filter((each) => each === order).length).toBeGreaterThan(800);
});
