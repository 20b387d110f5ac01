// npm's oidc-provider on loopback. Each input line sets its keys, or none for an outage, and is
// confirmed with the issuer's URL. The arguments are a certificate and its key, for HTTPS.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { once } from "node:events";
import { createInterface } from "node:readline";
import Provider from "oidc-provider";

console.info = console.warn;
const [cert, key] = process.argv.slice(1).map((path) => readFileSync(path));
let handle;
const server = (cert ? https : http).createServer({ cert, key }, (...call) => handle(...call));
await once(server.listen(0, "127.0.0.1"), "listening");
const issuer = `${cert ? "https" : "http"}://127.0.0.1:${server.address().port}`;
const wanted = (context) => JSON.parse(context.oidc.body.wanted);

const create = (keys) => new Provider(issuer, {
  jwks: { keys },
  clients: ["ann", "bob"].map((client_id) => ({
    client_id, client_secret: "secret", token_endpoint_auth_method: "client_secret_post",
    grant_types: ["client_credentials"], response_types: [], redirect_uris: [],
  })),
  ttl: { ClientCredentials: (context) => wanted(context).seconds },
  extraTokenClaims: (context) => wanted(context).claims,
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => "urn:example:shop",
      getResourceServerInfo: (context) => (
        { scope: "", audience: wanted(context).audience, accessTokenFormat: "jwt" }
      ),
    },
  },
});

for await (const line of createInterface(process.stdin)) {
  const keys = JSON.parse(line);
  handle = keys ? create(keys).callback() : (request) => request.socket.destroy();
  console.log(issuer);
}
process.exit();
