import { CookieJar } from '../http/cookie-jar.js';
import { findForm, textOf } from '../http/html-form.js';

export interface WikiPage {
  status: number;
  html: string;
  text: string;
  /** The logged-in user, or undefined. */
  userName: string | undefined;
}

interface Wiki {
  url: string;
  id: string;
}

/** A browser without scripts. */
export class WikiUser {
  constructor(
    private readonly wiki: Wiki,
    private readonly cookies = new CookieJar(),
  ) {}

  /** Returns a browser with the same cookies, which may use another server of the wiki. */
  twin(url?: string): WikiUser {
    return new WikiUser(url ? { url, id: this.wiki.id } : this.wiki, this.cookies.copy());
  }

  /** Returns the value of a cookie, whose name follows that of the wiki. */
  cookie(name: string): string {
    const value = this.cookies.get(`${this.wiki.id}${name}`);
    if (!value) throw new Error(`The browser has no cookie ${name}`);
    return value;
  }

  cookieHeader(): string {
    return this.cookies.header();
  }

  /** Returns the key of the session in the cookie. */
  sessionKey(): string {
    return `${this.wiki.id}:MWSession:${this.cookie('_session')}`;
  }

  async logIn(name: string, password: string, { isRemembered = false } = {}): Promise<WikiPage> {
    const page = await this.read('Special:UserLogin');
    return this.submit(page, 'wpLoginToken', {
      wpName: name,
      wpPassword: password,
      wploginattempt: 'Log in',
      ...(isRemembered && { wpRemember: '1' }),
    });
  }

  async logOut(): Promise<WikiPage> {
    return this.submit(await this.read('Special:UserLogout'), 'wpEditToken', {});
  }

  async edit(title: string, text: string): Promise<WikiPage> {
    return this.save(await this.read(title, { action: 'edit' }), text);
  }

  /** Sends the form of an edit page. */
  save(editPage: WikiPage, text: string): Promise<WikiPage> {
    const entered = { wpTextbox1: text, wpSummary: 'by hand', wpSave: 'Save page' };
    return this.submit(editPage, 'wpTextbox1', entered);
  }

  read(title: string, query: Record<string, string> = {}): Promise<WikiPage> {
    return this.open(`/index.php?${new URLSearchParams({ title, ...query }).toString()}`);
  }

  /** Posts to the action API and returns its answer. */
  async callApi<Answer>(parameters: Record<string, string>): Promise<Answer> {
    const { html } = await this.open('/api.php', new URLSearchParams({ format: 'json', ...parameters }));
    return JSON.parse(html) as Answer;
  }

  async apiToken(type: 'csrf' | 'login'): Promise<string> {
    type Tokens = { query: { tokens: Record<string, string> } };
    const { query } = await this.callApi<Tokens>({ action: 'query', meta: 'tokens', type });
    return query.tokens[`${type}token`] as string;
  }

  /** Sends the form that has a field of this name. */
  submit(page: WikiPage, fieldName: string, entered: Record<string, string>): Promise<WikiPage> {
    const form = findForm(page.html, fieldName);
    return this.open(form.action, new URLSearchParams({ ...form.fields, ...entered }));
  }

  private async open(location: string, body?: URLSearchParams): Promise<WikiPage> {
    const url = new URL(location, this.wiki.url);
    const response = await fetch(url, {
      method: body ? 'POST' : 'GET',
      body: body ?? null,
      headers: { cookie: this.cookies.header() },
      redirect: 'manual',
    });
    this.cookies.keep(response);
    const next = response.headers.get('location');
    if (next) return this.open(new URL(next, url).href);
    return pageOf(response.status, await response.text());
  }
}

function pageOf(status: number, html: string): WikiPage {
  const link = /<li id="pt-userpage"[^>]*>(.*?)<\/li>/.exec(html)?.[1];
  return { status, html, text: textOf(html), userName: link && textOf(link) };
}
