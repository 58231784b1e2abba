import { allSettings, type SectionClass } from './reader/schema.js';
import { Settings } from './settings.js';

it('optional sections have no defaults, which would make them present', () => {
  const optional = allSettings(Settings).filter(
    ([path, { section, names }]) => section && !names && Reflect.get(new Settings(), path) === undefined,
  );
  for (const [, { section }] of optional) expect(Object.keys(new (section as SectionClass)())).toEqual([]);
});
