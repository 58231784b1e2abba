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

export interface PausedPage {
  id: string;
  /** Lets the page end. The result has no data if the page has ended early. */
  finish: () => Promise<PageResult>;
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

/** Runs the pages of an application, each in a process of its own. `$s` stands for `$_SESSION`. */
export class PhpPages {
  private readonly files = temporaryDirectory();

  /**
   * @param kaskUrl without it, the sessions are in PHP's files
   * @param options named arguments of the handler, such as `lock: false`
   */
  constructor(
    private readonly framework: Framework,
    readonly kaskUrl?: string,
    private readonly options = '',
  ) {}

  /** Runs `code` between the opening and the saving of a session. */
  async run(code: string, id = ''): Promise<PageResult> {
    return (await this.open(code, id))();
  }

  /** Returns when the page has read its session. The returned function lets it run `code` and end. */
  async open(code: string, id: string): Promise<() => Promise<PageResult>> {
    return (await this.start('', code, id)).finish;
  }

  /** Returns when the page has run `code`, with the id of PHP's session. `rest` runs after the pause. */
  pauseAfter(code: string, id: string, rest = ''): Promise<PausedPage> {
    return this.start(code, rest, id);
  }

  private async start(before: string, after: string, id: string): Promise<PausedPage> {
    const { open, data, save } = this.framework;
    const kask = `new Kask\\KaskClient('${this.kaskUrl}', timeoutMs: 30_000)`;
    const script = `error_reporting(E_ALL & ~E_DEPRECATED);
      set_error_handler(fn ($level, $message) => throw new ErrorException($message), E_ALL & ~E_DEPRECATED);
      require '${path.join(REPOSITORY, 'clients/php/autoload.php')}';
      $handler = ${this.kaskUrl ? `new Kask\\KaskSessionHandler(${kask}, 'app:', 'a secret', ${this.options})` : 'null'};
      $id = '${id}';
      ${open}
      ${before};
      fwrite(STDOUT, 'open ' . (session_id() ?: $id) . "\\n");
      fgets(STDIN);
      try {
        ${after};
        $result = ['data' => ${data}];
        ${save}
      } catch (Throwable $error) {
        $result = ['error' => $error::class . ': ' . $error->getMessage()];
      }
      echo json_encode($result + ['id' => $id], JSON_PARTIAL_OUTPUT_ON_ERROR), "\\n";`;
    const php = spawn(
      'php',
      ['-d', `session.save_path=${this.files}`, '-r', script.replace(/\$s\b/g, '$_SESSION')],
      {
        stdio: ['pipe', 'pipe', 'inherit'],
      },
    );
    const ended = once(php, 'close');
    const lines = createInterface(php.stdout)[Symbol.asyncIterator]();
    const opened = String((await lines.next()).value);
    expect(opened).toMatch(/^open /);
    const finish = async () => {
      php.stdin.end();
      const line = await lines.next();
      await ended;
      return line.done ? { id, data: undefined } : (JSON.parse(line.value) as PageResult);
    };
    return { id: opened.slice('open '.length), finish };
  }
}
