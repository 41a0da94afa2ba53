//! The keys of listeners with TLS or SASL.

use super::row::Kind::{Boolean, Class, Double, Int, List, Long, Password, Short, String};
use super::row::{Key, Rule, key, unset};

const RETRIEVER: &str = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever";
const VALIDATOR: &str = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator";

#[rustfmt::skip]
pub(super) const TLS: &[Key] = &[
    key("ssl.keystore.type", String, "JKS").per_broker().about("`JKS`, `PKCS12` or `PEM`"),
    unset("ssl.keystore.location", String).per_broker()
        .about("File with the private key and its certificates"),
    unset("ssl.keystore.password", Password).per_broker().about("Keystore password"),
    unset("ssl.key.password", Password).per_broker().about("Password of the private key"),
    unset("ssl.keystore.key", Password).per_broker()
        .about("Private key as PEM text, in place of a file"),
    unset("ssl.keystore.certificate.chain", Password).per_broker()
        .about("Certificates of the private key as PEM text"),
    key("ssl.truststore.type", String, "JKS").per_broker().about("`JKS`, `PKCS12` or `PEM`"),
    unset("ssl.truststore.location", String).per_broker()
        .about("File with the certificates of trusted CAs"),
    unset("ssl.truststore.password", Password).per_broker().about("Truststore password"),
    unset("ssl.truststore.certificates", Password).per_broker()
        .about("Certificates of trusted CAs as PEM text"),
    key("ssl.client.auth", String, "none").one_of(&["required", "requested", "none"]).per_broker()
        .about("Whether clients need a certificate"),
    key("ssl.enabled.protocols", List, "TLSv1.2,TLSv1.3").per_broker()
        .about("Accepted TLS versions"),
    key("ssl.cipher.suites", List, "").per_broker()
        .about("Accepted cipher suites; default: all secure ones"),
    key("ssl.endpoint.identification.algorithm", String, "https").per_broker()
        .about("`https` verifies the host names of controllers; empty: no check"),
    key("ssl.principal.mapping.rules", String, "DEFAULT")
        .about("Maps certificate subjects to principals"),
    key("ssl.allow.dn.changes", Boolean, "false")
        .about("Whether a reloaded certificate may change its DN"),
    key("ssl.allow.san.changes", Boolean, "false")
        .about("Whether a reloaded certificate may change its SANs"),
    unset("ssl.engine.factory.class", Class).per_broker().about("Only Kafka's own class"),
    key("kraftd.ssl.strict.certificates", Boolean, "false")
        .about("Rejects certificates that the JVM accepts but current TLS libraries do not"),
    key("kraftd.ssl.subject.names", String, "jdk25").one_of(&["jdk25", "jdk17"])
        .about("Formats certificate subjects in principals as this JDK does"),
];

#[rustfmt::skip]
pub(super) const SASL: &[Key] = &[
    key("sasl.enabled.mechanisms", List, "GSSAPI").per_broker()
        .about("Mechanisms that clients can authenticate with"),
    key("sasl.mechanism.controller.protocol", String, "GSSAPI")
        .about("Mechanism for authenticating to other controllers"),
    key("sasl.mechanism.inter.broker.protocol", String, "GSSAPI").per_broker()
        .about("Validated, but only brokers use it"),
    unset("sasl.jaas.config", Password).per_broker()
        .about("Login module with user names and passwords"),
    key("connections.max.reauth.ms", Long, "0")
        .about("Time after which clients must re-authenticate; 0: never"),
    key("sasl.server.max.receive.size", Int, "524288").about("Maximum SASL message size"),
    unset("sasl.server.callback.handler.class", Class).about("Only Kafka's own classes"),
    unset("sasl.client.callback.handler.class", Class).about("Only Kafka's own classes"),
    unset("sasl.login.callback.handler.class", Class).about("Only Kafka's own classes"),
    unset("sasl.login.class", Class).about("Only Kafka's own classes"),
    unset("sasl.kerberos.service.name", String).per_broker()
        .about("Service name of the brokers and controllers in Kerberos"),
    key("sasl.kerberos.principal.to.local.rules", List, "DEFAULT").per_broker()
        .about("Maps Kerberos principals to user names"),
    key("sasl.login.refresh.window.factor", Double, "0.8").per_broker()
        .about("Fraction of a token's lifetime after which it is refreshed"),
    key("sasl.login.refresh.window.jitter", Double, "0.05").per_broker()
        .about("Jitter added to the refresh window factor"),
    key("sasl.login.refresh.min.period.seconds", Short, "60").per_broker()
        .about("Minimum time between token refreshes"),
    key("sasl.login.refresh.buffer.seconds", Short, "300").per_broker()
        .about("How long before expiry a token is refreshed"),
    unset("sasl.login.connect.timeout.ms", Int)
        .about("Timeout of connections to the token endpoint"),
    unset("sasl.login.read.timeout.ms", Int).about("Read timeout of the token endpoint"),
    key("sasl.login.retry.backoff.ms", Long, "100")
        .about("First backoff after a failed token request"),
    key("sasl.login.retry.backoff.max.ms", Long, "10000").about("Longest login backoff"),
    unset("sasl.oauthbearer.jwks.endpoint.url", String)
        .about("URL or file of the token signing keys (JWKS)"),
    key("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, "3600000")
        .about("Reload interval of the signing keys"),
    key("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, "100")
        .about("Initial backoff after a failed JWKS request"),
    key("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, "10000")
        .about("Maximum backoff between JWKS requests"),
    key("sasl.oauthbearer.expected.audience", List, "")
        .about("A token must have one of these audiences"),
    unset("sasl.oauthbearer.expected.issuer", String).about("Issuer that a token must have"),
    key("sasl.oauthbearer.allow.unverified.audience", Boolean, "false")
        .about("Skips the audience check of tokens"),
    key("sasl.oauthbearer.allow.unverified.issuer", Boolean, "false")
        .about("Skips the issuer check of tokens"),
    key("sasl.oauthbearer.clock.skew.seconds", Int, "30")
        .about("Allowed clock skew"),
    key("sasl.oauthbearer.scope.claim.name", String, "scope")
        .about("Validated, then ignored: scopes have no effect"),
    key("sasl.oauthbearer.sub.claim.name", String, "sub")
        .about("Claim with the name of the principal"),
    unset("sasl.oauthbearer.token.endpoint.url", String)
        .about("URL or file from which this node gets its tokens"),
    unset("sasl.oauthbearer.scope", String).about("Scope to request"),
    unset("sasl.oauthbearer.client.credentials.client.id", String)
        .about("Client id at the token endpoint"),
    unset("sasl.oauthbearer.client.credentials.client.secret", Password).about("Client secret"),
    key("sasl.oauthbearer.header.urlencode", Boolean, "false")
        .about("Whether client id, secret and scope are sent URL-encoded"),
    key("sasl.oauthbearer.jwt.retriever.class", Class, RETRIEVER)
        .about("Only Kafka's own classes"),
    key("sasl.oauthbearer.jwt.validator.class", Class, VALIDATOR)
        .about("Only Kafka's own classes"),
    key("sasl.oauthbearer.assertion.algorithm", String, "RS256")
        .rule(Rule::OneOfAnyCase(&["ES256", "RS256"]))
        .about("Signature algorithm of assertions"),
    unset("sasl.oauthbearer.assertion.claim.aud", String)
        .about("Audience of assertions"),
    key("sasl.oauthbearer.assertion.claim.exp.seconds", Int, "300").range(0, 86_400)
        .about("Lifetime of assertions"),
    unset("sasl.oauthbearer.assertion.claim.iss", String)
        .about("Issuer of assertions; if set, assertions replace the client secret"),
    key("sasl.oauthbearer.assertion.claim.jti.include", Boolean, "false")
        .about("Whether assertions have a random id"),
    key("sasl.oauthbearer.assertion.claim.nbf.seconds", Int, "60").range(0, 3_600)
        .about("Seconds by which an assertion's `nbf` is backdated"),
    unset("sasl.oauthbearer.assertion.claim.sub", String)
        .about("Subject of assertions"),
    unset("sasl.oauthbearer.assertion.file", String)
        .about("File with a signed assertion, which replaces the client secret"),
    unset("sasl.oauthbearer.assertion.private.key.file", String)
        .about("PKCS#8 PEM file with the key that signs assertions"),
    unset("sasl.oauthbearer.assertion.private.key.passphrase", Password)
        .about("Passphrase of the assertion key"),
    unset("sasl.oauthbearer.assertion.template.file", String)
        .about("JSON file with more `header` and `payload` members of assertions"),
];
