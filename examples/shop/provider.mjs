// Stands in for your identity provider. It accepts any name with any password: never deploy it.
import Provider from "oidc-provider";

const issuer = new URL("http://127.0.0.1:9000");
const page = "http://127.0.0.1:8000";

const provider = new Provider(issuer.origin, {
  clients: [{
    client_id: "shop-page",
    token_endpoint_auth_method: "none",
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: [`${page}/`],
  }],
  clientBasedCORS: (context, origin) => origin === page,
  issueRefreshToken: () => true,
  ttl: { AccessToken: 300 },
  extraTokenClaims: (context, token) => ({ groups: token.accountId === "sam" ? ["support"] : [] }),
  features: {
    resourceIndicators: {
      defaultResource: () => "urn:example:shop",
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ scope: "shop", audience: "shop", accessTokenFormat: "jwt" }),
    },
  },
});

provider.listen(issuer.port, issuer.hostname, () => console.log("The provider is ready"));
