import { readFileSync } from 'node:fs';
import path from 'node:path';
import { fencesOf } from '../guides/manual-blocks.js';
import { REPOSITORY } from '../repository.js';
import type { Framework, PhpPages } from './php-pages.js';

export const PHP_README = readFileSync(path.join(REPOSITORY, 'clients/php/README.md'), 'utf8');

const [plain, laravel, symfony] = fencesOf(PHP_README)
  .filter(({ heading }) => heading === 'Sessions of a user')
  .map(({ text }) => text);

/** The README's option `user` for plain PHP and for Laravel, and its class for Symfony. */
export const USER_RECIPES = { plain: plain!, laravel: laravel!, symfony: symfony! };

/** A Laravel application in which each user id exists. A page's data is the id of its user. */
export const laravelApplication = ({ encrypt = false } = {}): Framework => ({
  open: `require 'Illuminate/autoload.php';
    $app = new Illuminate\\Foundation\\Application();
    $app['config'] = new Illuminate\\Config\\Repository([
      'app' => ['key' => str_repeat('k', 32), 'cipher' => 'AES-256-CBC'],
      'auth' => [
        'defaults' => ['guard' => 'web'],
        'guards' => ['web' => ['driver' => 'session', 'provider' => 'all']],
        'providers' => ['all' => ['driver' => 'all']],
      ],
      'session' => ['driver' => 'kask', 'cookie' => 'laravel', 'encrypt' => ${encrypt}, 'path' => '/', 'domain' => null, 'secure' => false],
    ]);
    $app->instance('request', Illuminate\\Http\\Request::create('/'));
    foreach (['Auth', 'Cookie', 'Encryption', 'Session'] as $part) $app->register("Illuminate\\\\$part\\\\{$part}ServiceProvider");
    $app['session']->extend('kask', fn () => $handler);
    auth()->provider('all', fn () => new class extends Illuminate\\Auth\\EloquentUserProvider {
      public function __construct() {}
      public function retrieveById($id) { return new Illuminate\\Auth\\GenericUser(['id' => $id, 'remember_token' => '']); }
    });
    session()->setId($id);
    session()->start();`,
  data: 'auth()->id()',
  save: 'session()->save(); $id = session()->getId();',
});

/** Returns the value of a PHP expression in a page with the session `id`. Rejects if the page throws. */
export async function evaluate(pages: PhpPages, expression: string, id = ''): Promise<unknown> {
  const { error } = await pages.run(`throw new Exception(json_encode(${expression}))`, id);
  if (!error?.startsWith('Exception: ')) throw new Error(error);
  return JSON.parse(error.slice('Exception: '.length));
}
