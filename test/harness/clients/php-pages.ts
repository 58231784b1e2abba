import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { REPOSITORY } from '../repository.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** The code with which each page of an application opens and saves its session, and shows its data. */
export interface Framework {
  /** Can use `$id`, and `$handler`, which is null for files. */
  open: string;
  /** An expression for the data, which is evaluated before `save`. */
  data: string;
  /** Sets `$id`. */
  save: string;
}

export interface PageResult {
  id: string;
  data: unknown;
  /** The class and the message of an uncaught exception. */
  error?: string;
}

export const plainPhp = (options = '[]'): Framework => ({
  open: `$handler?->register(); session_id($id); session_start(${options});`,
  data: '$_SESSION',
  save: 'session_write_close(); $id = session_id();',
});

export const SYMFONY: Framework = {
  open: `require 'Symfony/Component/HttpFoundation/autoload.php';
    $storage = new Symfony\\Component\\HttpFoundation\\Session\\Storage\\NativeSessionStorage([], $handler);
    $session = new Symfony\\Component\\HttpFoundation\\Session\\Session($storage);
    $session->setId($id);
    $session->start();`,
  data: '$session->all() + $session->getFlashBag()->peekAll()',
  save: '$session->save(); $id = $session->getId();',
};

/** Debian has Laravel 8. Later releases can store JSON, which this class does in the same way. */
const JSON_STORE = `new class ('laravel', $handler, $id) extends Illuminate\\Session\\Store {
  protected function prepareForStorage($data) { return json_encode(unserialize($data)); }
  protected function prepareForUnserialize($data) { return serialize(json_decode($data, true)); }
}`;
const LARAVEL_STORES = {
  plain: `new Illuminate\\Session\\Store('laravel', $handler, $id)`,
  json: JSON_STORE,
  encrypted: `new Illuminate\\Session\\EncryptedStore('laravel', $handler, $app['encrypter'], $id)`,
};

export const laravel = (store: keyof typeof LARAVEL_STORES = 'plain'): Framework => ({
  open: `foreach (['Session', 'Container', 'Encryption'] as $part) require "Illuminate/$part/autoload.php";
    $app = Illuminate\\Container\\Container::getInstance();
    $app->instance('encrypter', new Illuminate\\Encryption\\Encrypter(str_repeat('k', 16)));
    $session = ${LARAVEL_STORES[store]};
    $session->start();`,
  data: `array_diff_key($session->all(), ['_token' => 0, '_flash' => 0, '_previous' => 0])`,
  save: '$session->save(); $id = $session->getId();',
});

/** Runs the pages of an application, each in a process of its own. */
export class PhpPages {
  private readonly files = temporaryDirectory();

  /** @param kaskUrl without it, the sessions are in PHP's files, which are locked while a page runs */
  constructor(
    private readonly framework: Framework,
    private readonly kaskUrl?: string,
  ) {}

  /** Runs `code` between the opening and the saving of a session. */
  async run(code: string, id = ''): Promise<PageResult> {
    return (await this.open(code, id))();
  }

  /** Returns when the page has read its session. The returned function lets it run `code` and end. */
  async open(code: string, id: string): Promise<() => Promise<PageResult>> {
    const { open, data, save } = this.framework;
    const kask = `new Kask\\KaskClient('${this.kaskUrl}', timeoutMs: 30_000)`;
    const script = `error_reporting(E_ALL & ~E_DEPRECATED);
      set_error_handler(fn ($level, $message) => throw new ErrorException($message), E_ALL & ~E_DEPRECATED);
      require '${path.join(REPOSITORY, 'clients/php/autoload.php')}';
      $handler = ${this.kaskUrl ? `new Kask\\KaskSessionHandler(${kask}, 'app:', 'a secret')` : 'null'};
      $id = '${id}';
      ${open}
      fwrite(STDOUT, "open\\n");
      fgets(STDIN);
      try {
        ${code};
        $result = ['data' => ${data}];
        ${save}
      } catch (Throwable $error) {
        $result = ['error' => $error::class . ': ' . $error->getMessage()];
      }
      echo json_encode($result + ['id' => $id], JSON_PARTIAL_OUTPUT_ON_ERROR), "\\n";`;
    const php = spawn('php', ['-d', `session.save_path=${this.files}`, '-r', script], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const ended = once(php, 'close');
    const lines = createInterface(php.stdout)[Symbol.asyncIterator]();
    expect((await lines.next()).value).toBe('open');
    return async () => {
      php.stdin.end();
      const result = JSON.parse(String((await lines.next()).value)) as PageResult;
      await ended;
      return result;
    };
  }

  /** Runs `other` while `slow` has the session open. With files, `other` waits for the end of `slow`. */
  async overlap(id: string, slow: string, other: string): Promise<Record<'slow' | 'other', PageResult>> {
    const finishSlow = await this.open(slow, id);
    const otherResult = this.run(other, id);
    if (this.kaskUrl) await otherResult;
    return { slow: await finishSlow(), other: await otherResult };
  }
}
