// A real OpenID Connect provider, `oidc-provider`, with TLS, a login page and some people.
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:https";

const { default: Provider } = await import(`${process.env.OIDC_PROVIDER}/lib/index.js`);
const { createMemoryAdapter } = await import(`${process.env.OIDC_PROVIDER}/lib/adapters/memory_adapter.js`);

/** The secret has characters that the client has to encode. */
export const CLIENT = { client_id: "flockmq", client_secret: "s3cr3t~of+the:client%" };

export class IdentityProvider {
  /** Claims that replace those of the next ID tokens, under a valid signature. */
  overrides = null;
  /** All codes and tokens that the token endpoint has seen. */
  secrets = [];
  /** The logins that have begun. They outlive a change of the key. */
  adapter = createMemoryAdapter();

  /** `people` has the claims by login. Only UserInfo tells them, as the standard says for the code flow. */
  constructor({ issuer, redirect, tls, people }) {
    Object.assign(this, { issuer, redirect, people, server: createServer(tls, (request, response) => this.serve(request, response)) });
    this.rotateKey();
  }

  start = () => once(this.server.listen(new URL(this.issuer).port, "127.0.0.1"), "listening");

  stop() {
    this.server.close();
    this.server.closeAllConnections();
  }

  /** Signs with a new key, and withdraws the old one. */
  rotateKey() {
    const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
    this.oidc = new Provider(this.issuer, {
      adapter: this.adapter,
      clients: [{ ...CLIENT, redirect_uris: [this.redirect] }],
      jwks: { keys: [{ ...key.export({ format: "jwk" }), kid: randomUUID() }] },
      cookies: { keys: ["key of the test"] },
      pkce: { required: () => true },
      features: { devInteractions: { enabled: false } },
      ttl: { AccessToken: 600, AuthorizationCode: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      claims: { email: ["email", "email_verified"], profile: ["name", "realm_access", "customer"] },
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...this.people[sub] }) }),
    });
    this.oidc.use(async (context, next) => {
      await next();
      const { body } = context;
      if (!body?.id_token) return;
      if (this.overrides) {
        const [head, payload] = body.id_token.split(".");
        const claims = { ...JSON.parse(Buffer.from(payload, "base64url")), ...this.overrides };
        const signed = `${head}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
        body.id_token = `${signed}.${sign("sha256", Buffer.from(signed), key).toString("base64url")}`;
      }
      this.secrets.push({ code: context.oidc.params.code, tokens: [body.id_token, body.access_token] });
    });
  }

  async serve(request, response) {
    const { pathname, searchParams } = new URL(request.url, this.issuer);
    if (!pathname.startsWith("/interaction/")) return this.oidc.callback()(request, response);
    const accountId = searchParams.get("person");
    if (!accountId) {
      // Large providers cut a window off from its opener in this way.
      response.writeHead(200, { "content-type": "text/html", "cross-origin-opener-policy": "same-origin" });
      return response.end(`<link rel="icon" href="data:,"><form><input name="person"><button>Continue</button></form>`);
    }
    if (!this.people[accountId]) return this.oidc.interactionFinished(request, response, { error: "access_denied" });
    const grant = new this.oidc.Grant({ accountId, clientId: CLIENT.client_id });
    grant.addOIDCScope("openid profile email");
    await this.oidc.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
  }
}
