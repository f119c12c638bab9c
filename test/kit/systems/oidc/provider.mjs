// Every name can log in with any password. A name such as ann.staff is in the group staff.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import Provider from "oidc-provider";

const [issuer, consoleURL] = process.argv.slice(2);
const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
const service = { scope: "", audience: "millrace", accessTokenFormat: "jwt" };

const provider = new Provider(issuer, {
  jwks: { keys: [{ ...key, kid: randomUUID() }] },
  clients: [
    { client_id: "console", client_secret: "console-secret", redirect_uris: [`${consoleURL}/login/callback`] },
    {
      client_id: "cli", application_type: "native", token_endpoint_auth_method: "none", redirect_uris: ["http://127.0.0.1/callback"],
      grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
    },
    { client_id: "service", client_secret: "service-secret", grant_types: ["client_credentials"], response_types: [], redirect_uris: [] },
  ],
  features: {
    clientCredentials: { enabled: true },
    deviceFlow: { enabled: true },
    resourceIndicators: {
      defaultResource: (_, client) => (client.clientId === "service" ? "urn:millrace" : undefined),
      getResourceServerInfo: () => service,
    },
  },
  claims: { openid: ["sub"], profile: ["groups"] },
  conformIdTokenClaims: false,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: sub.split(".").slice(1) }) }),
  extraTokenClaims: () => ({ groups: ["staff"] }),
  issueRefreshToken: (_, client) => client.grantTypeAllowed("refresh_token"),
  ttl: { ClientCredentials: 8, IdToken: 8 },
});

// The package's pages import a font from the internet.
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\([^)]*\);/g, "");
});
provider.listen(new URL(issuer).port, "127.0.0.1");
