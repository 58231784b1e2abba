// A login with sessions in Kask. SESSION_SECRET is required. KASK_URL is the URL of the service, and PORT the port of this application.
import { scryptSync, timingSafeEqual } from 'node:crypto';
import express from 'express';
import session from 'express-session';
import { KaskClient, KaskUnavailable } from 'kask-client';
import { KaskStore } from 'kask-client/express-session';

const { KASK_URL = 'http://127.0.0.1:8080/sessions/v1/', PORT = '3001' } = process.env;
const secret = process.env.SESSION_SECRET;
const store = new KaskStore({
  client: new KaskClient({ url: KASK_URL }),
  secret,
  prefix: 'login-example:',
  user: (session) => session.user,
});
const passwords = new Map([['ada', hash('correct horse battery staple')]]);

const app = express();
app.use(express.urlencoded({ extended: false }));
app.use(
  session({
    store,
    secret,
    name: 'session',
    resave: false,
    saveUninitialized: false,
    rolling: true,
    cookie: { maxAge: 3_600_000, sameSite: 'lax', secure: 'auto' },
  }),
);

app.get('/', ({ session }, response) => {
  if (!session.user) return response.send(loginForm(''));
  response.send(
    page(`<p>${session.user} is logged in since ${session.since}.</p>
    <p><a href="/devices">Your devices</a></p>
    <form method="post" action="/logout"><button>Log out</button></form>`),
  );
});

app.use('/devices', ({ session }, response, next) => (session.user ? next() : response.redirect('/')));

app.get('/devices', async ({ session, sessionID }, response) => {
  const devices = await store.sessionsOf(session.user, { current: sessionID });
  response.send(
    page(`<h1>Your devices</h1>
    <ul>${devices.map(deviceItem).join('')}</ul>
    <form method="post" action="/devices/logout-others"><button>Log out my other devices</button></form>
    <p><a href="/">Back</a></p>`),
  );
});

app.post('/devices/logout', async ({ session, body }, response) => {
  await store.destroyListedSession(session.user, body?.handle);
  response.redirect('/devices');
});

app.post('/devices/logout-others', async ({ session, sessionID }, response) => {
  await store.destroySessionsOf(session.user, { except: sessionID });
  response.redirect('/devices');
});

app.post('/login', (request, response, next) => {
  const { user = '', password = '' } = request.body ?? {};
  if (!isPassword(user, password))
    return response.status(403).send(loginForm('Wrong user name or password.'));
  // A new id: an attacker may know the old one.
  request.session.regenerate((error) => {
    if (error) return next(error);
    Object.assign(request.session, { user, since: new Date().toISOString() });
    // Saves before the response, so that errors are reported and the next page finds the session.
    request.session.save((error) => (error ? next(error) : response.redirect('/')));
  });
});

app.post('/logout', (request, response, next) => {
  request.session.destroy((error) => {
    if (error) return next(error);
    response.clearCookie('session');
    response.redirect('/');
  });
});

// Answers 503 in an outage and keeps the cookie.
app.use((error, _request, response, next) => {
  if (!(error instanceof KaskUnavailable) || response.headersSent) return next(error);
  response
    .status(503)
    .send(page('<p>Sessions are temporarily unavailable. You are still logged in. Please try again.</p>'));
});

const server = app.listen(Number(PORT), '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}`);
});

function isPassword(user, password) {
  const expected = passwords.get(user);
  return expected !== undefined && timingSafeEqual(expected, hash(password));
}

function hash(password) {
  return scryptSync(password, 'in production: a random salt for each user', 32);
}

function deviceItem({ handle, session, isCurrent }) {
  if (isCurrent) return `<li>This device, since ${session.since}</li>`;
  return `<li><form method="post" action="/devices/logout">Another device, since ${session.since}
    <button name="handle" value="${handle}">Log out</button></form></li>`;
}

function loginForm(message) {
  return page(`<p>${message}</p>
    <form method="post" action="/login">
      <label>User <input name="user" autocomplete="username"></label>
      <label>Password <input name="password" type="password" autocomplete="current-password"></label>
      <button>Log in</button>
    </form>`);
}

function page(body) {
  return `<!doctype html><html lang="en"><title>Login</title>${body}</html>`;
}
