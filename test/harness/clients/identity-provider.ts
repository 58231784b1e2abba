import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import express from 'express';

/** A user, and the user's session at the provider. */
export interface Subject {
  sub?: string;
  sid?: string;
}

export const CLIENT_ID = 'shop';

const base64url = (part: object): string => Buffer.from(JSON.stringify(part)).toString('base64url');

/** An OpenID Connect provider with the authorization code flow and back-channel logout. */
export class IdentityProvider {
  private readonly keys = generateKeyPairSync('rsa', { modulusLength: 2048 });
  private readonly server = createServer(this.application());

  static async start(): Promise<IdentityProvider> {
    const provider = new IdentityProvider();
    await once(provider.server.listen(0, '127.0.0.1'), 'listening');
    return provider;
  }

  get issuer(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}/`;
  }

  stop(): void {
    this.server.close().closeAllConnections();
  }

  /** Takes the URL to which a site has sent the browser, and returns the query of the site's callback. */
  authorize(url: string, subject: Subject): string {
    const { nonce, state = '' } = Object.fromEntries(new URL(url).searchParams);
    // The code is the ID token itself, so the provider keeps no state.
    return new URLSearchParams({ state, code: this.token({ ...subject, nonce }) }).toString();
  }

  logoutToken(subject: Subject): string {
    return this.token({ ...subject, events: { 'http://schemas.openid.net/event/backchannel-logout': {} } });
  }

  private token(claims: object): string {
    const iat = Math.floor(Date.now() / 1000);
    const payload = { iss: this.issuer, aud: CLIENT_ID, iat, exp: iat + 3_600, jti: randomUUID(), ...claims };
    const signed = `${base64url({ alg: 'RS256' })}.${base64url(payload)}`;
    return `${signed}.${sign('sha256', Buffer.from(signed), this.keys.privateKey).toString('base64url')}`;
  }

  private application(): express.Express {
    const app = express();
    app.get('/.well-known/openid-configuration', (_request, response) => {
      response.json({
        issuer: this.issuer,
        authorization_endpoint: `${this.issuer}authorize`,
        token_endpoint: `${this.issuer}token`,
        jwks_uri: `${this.issuer}keys`,
        response_types_supported: ['code'],
        id_token_signing_alg_values_supported: ['RS256'],
      });
    });
    app.get('/keys', (_request, response) => {
      response.json({ keys: [this.keys.publicKey.export({ format: 'jwk' })] });
    });
    app.post('/token', express.urlencoded(), (request, response) => {
      const { code } = request.body as { code: string };
      response.json({ id_token: code, access_token: 'access', token_type: 'Bearer' });
    });
    return app;
  }
}
