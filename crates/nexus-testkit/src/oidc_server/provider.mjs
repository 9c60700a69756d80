// The provider and a browser for it. A line of the input is a question, its words parted by tabs,
// and gets one line of the output. The process ends with its input.
import { generateKeyPair, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import Provider from 'oidc-provider';

const [clientId, secret, redirectUri, method, ...algorithms] = process.argv.slice(1);
const HOUR = 3600;
const REDIRECTS_MAX = 10;

// Advice for production, which would get between the answers.
console.info = console.warn = () => {};

async function key(type, options) {
  const { privateKey } = await promisify(generateKeyPair)(type, options);
  return privateKey.export({ format: 'jwk' });
}

const server = createServer().listen(0, '127.0.0.1');
await once(server, 'listening');
const issuer = `http://127.0.0.1:${server.address().port}`;

const claimsOf = (login) => ({
  sub: login,
  email: `${login}@example.org`,
  email_verified: login !== 'unverified',
});

const rsa = { ...(await key('rsa', { modulusLength: 2048 })), kid: 'rsa' };

const provider = new Provider(issuer, {
  clients: [
    { client_id: clientId, client_secret: secret, token_endpoint_auth_method: method },
    ...algorithms.map((algorithm) => ({
      client_id: algorithm,
      id_token_signed_response_alg: algorithm,
      token_endpoint_auth_method: 'none',
    })),
  ].map((client) => ({ ...client, redirect_uris: [redirectUri] })),
  clientAuthMethods: [method, 'none'],
  claims: { openid: ['sub'], email: ['email', 'email_verified'] },
  cookies: { keys: [randomUUID()] },
  enabledJWA: { idTokenSigningAlgValues: algorithms },
  features: { devInteractions: { enabled: false } },
  findAccount: (_, login) => ({ accountId: login, claims: () => claimsOf(login) }),
  jwks: {
    keys: [
      rsa,
      await key('ec', { namedCurve: 'P-256' }),
      await key('ec', { namedCurve: 'P-384' }),
      await key('ed25519', {}),
    ],
  },
  pkce: { required: () => true },
  renderError: (context, error) => { context.body = error; },
  ttl: { AuthorizationCode: HOUR, IdToken: HOUR },
});

// In place of the pages on which a person gives a password and agrees.
async function admit(request, response) {
  const accountId = decodeURIComponent(request.headers.login);
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

const serve = provider.callback();
server.on('request', (request, response) => {
  // An idle connection might be closed just when a slow test uses it again.
  response.setHeader('connection', 'close');
  (request.url.startsWith('/interaction/') ? admit : serve)(request, response);
});

const questions = {
  issuer: () => issuer,

  async signIn(address, login) {
    const cookies = new Map();
    for (let step = 0; step < REDIRECTS_MAX; step += 1) {
      if (new URL(address).origin !== issuer) throw new Error(`${address} is not at ${issuer}`);
      const cookie = [...cookies.values()].join('; ');
      const headers = { cookie, login: encodeURIComponent(login) };
      const answer = await fetch(address, { headers, redirect: 'manual' });
      const page = await answer.text();
      if (!answer.headers.has('location')) throw new Error(`${answer.status} ${page}`);
      for (const set of answer.headers.getSetCookie()) {
        cookies.set(set.split('=')[0], set.split(';')[0]);
      }
      address = new URL(answer.headers.get('location'), address).href;
      if (address.startsWith(redirectUri)) return address;
    }
    throw new Error('the browser is sent in a circle');
  },

  async token(login) {
    const client = await provider.Client.find(clientId);
    const token = new provider.IdToken(claimsOf(login), { client });
    token.scope = 'openid email';
    return token.issue({ use: 'idtoken' });
  },

  tokenWith(claims) {
    const usual = { iss: issuer, aud: clientId, exp: Math.floor(Date.now() / 1000) + HOUR };
    const parts = [{ alg: 'RS256', kid: rsa.kid }, { ...usual, ...JSON.parse(claims) }];
    const message = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    return `${message}.${sign('sha256', Buffer.from(message), { key: rsa, format: 'jwk' }).toString('base64url')}`;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...words] = line.split('\t');
  try {
    console.log(`ok ${await questions[name](...words)}`);
  } catch (error) {
    console.log(`failed ${JSON.stringify(error.stack)}`);
  }
}
process.exit();
