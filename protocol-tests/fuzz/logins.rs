//! JAAS texts, the tokens and keys of identity providers, and the messages of SASL.

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey};
use kraftd_config::jvm::Options;
use kraftd_config::{Scope, jaas};
use kraftd_core::types::Timestamp;
use kraftd_security::auth::oauth::{KeySet, LOGIN_MODULE, Request, TokenSource, Validator};
use kraftd_security::auth::{Mechanisms, NoCredentials, SaslCredentials, ServerStep};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::fixtures::{path, rows};

/// When the recorded tokens were valid.
const NOW: Timestamp = Timestamp(1_798_150_160_000);
const SCRAM: &str = "SCRAM-SHA-256";

fn text(json: &str) -> Option<String> {
    serde_json::from_str(json).ok()
}

fn scope(pairs: &[(&str, &str)]) -> Scope {
    Scope::of(pairs.iter().map(|it| (it.0.into(), it.1.into())).collect())
}

/// Whole files, and their first entries.
pub(crate) fn jaas_texts() -> Vec<Vec<u8>> {
    let files = rows("4.4.0/config/jaas-files.tsv")
        .into_iter()
        .filter_map(|it| text(&it[1]));
    let both = files.flat_map(|it| [it.split(['{', '}']).nth(1).map(str::to_owned), Some(it)]);
    both.flatten().map(String::into_bytes).collect()
}

pub(crate) fn jaas(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    jaas::parse(&text).is_ok() | jaas::parse_file(&text, &Options::of("-Da=1 -Db")).is_ok()
}

/// The first message of each recorded login.
fn bearer_messages() -> Vec<String> {
    let rows = rows("4.4.0/oauth/bearer.tsv").into_iter();
    let logins = rows.filter(|it| it[0] == "token" || it[0] == "message");
    let lists = logins.map(|it| serde_json::from_str::<Vec<String>>(&it[3]).unwrap());
    lists.filter_map(|it| it.into_iter().next()).collect()
}

/// Header and claims of tokens on two lines, key sets, and responses of token endpoints.
pub(crate) fn token_texts() -> Vec<Vec<u8>> {
    let decoded = |message: &String| {
        let mut parts = message.split_once("Bearer ")?.1.split('.');
        let mut next = || URL_SAFE_NO_PAD.decode(parts.next()?).ok();
        Some([next()?, next()?].join(&b'\n'))
    };
    let keys = rows("4.4.0/oauth/providers.tsv").into_iter();
    let keys = keys
        .filter(|it| it[0] == "keys")
        .filter_map(|it| text(&it[2]));
    let responses = rows("4.4.0/oauth/endpoints.tsv").into_iter();
    let bodies =
        responses.filter_map(|it| Some(text(it.get(2)?)?.split_once("\r\n\r\n")?.1.into()));
    let texts = keys.chain(bodies).map(String::into_bytes);
    texts
        .chain(bearer_messages().iter().filter_map(decoded))
        .collect()
}

struct Provider {
    key: EncodingKey,
    /// Of unsecured and of signed tokens.
    validators: [Arc<Validator>; 2],
    own: Arc<TokenSource>,
}

static PROVIDER: LazyLock<Provider> = LazyLock::new(|| {
    let mut keys = PrivatePkcs8KeyDer::pem_file_iter(path("jdks/keys.pem")).unwrap();
    let key = EncodingKey::from_ec_der(keys.nth(2).unwrap().unwrap().secret_pkcs8_der());
    let entry = format!("{LOGIN_MODULE} required unsecuredLoginStringClaim_sub=a;");
    let entry = jaas::parse(&entry).unwrap();
    let handler = LOGIN_MODULE.replace("LoginModule", "ValidatorCallbackHandler");
    let signed = scope(&[
        ("sasl.server.callback.handler.class", &handler),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys.json"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "https://issuer"),
    ]);
    let validators = [scope(&[]), signed].map(|it| Validator::new(&it, &entry).unwrap().0);
    let set =
        serde_json::json!({"keys": [Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap()]});
    let set = KeySet::parse(set.to_string().as_bytes()).unwrap();
    validators[1]
        .key_source()
        .unwrap()
        .keys
        .store(Arc::new(set));
    let own = TokenSource::new(&scope(&[]), &entry).unwrap().0;
    Provider {
        key,
        validators,
        own,
    }
});

/// Reads the input as a key set and as a response. Its two lines also become a token without a
/// signature, and two with a valid one.
pub(crate) fn tokens(bytes: &[u8]) -> bool {
    let _ = (KeySet::parse(bytes), Request::token(bytes));
    let Some(at) = bytes.iter().position(|it| *it == b'\n') else {
        return false;
    };
    let encode = |header: &[u8]| {
        [header, &bytes[at + 1..]]
            .map(|it| URL_SAFE_NO_PAD.encode(it))
            .join(".")
    };
    let login = |validator: usize, token: String| {
        let _ = PROVIDER.own.accept(&token, NOW, 0.5);
        let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
        let step = PROVIDER.validators[validator]
            .start()
            .step(message.as_bytes(), NOW);
        matches!(step, Ok(ServerStep::Done(..)))
    };
    login(0, encode(&bytes[..at]) + ".");
    let logins = [&bytes[..at], br#"{"alg":"ES256"}"#].map(encode).map(|it| {
        let signature = jsonwebtoken::crypto::sign(it.as_bytes(), &PROVIDER.key, Algorithm::ES256);
        login(1, format!("{it}.{}", signature.unwrap()))
    });
    logins.contains(&true)
}

/// A line is one message. `$` stands for the server's nonce.
pub(crate) fn sasl_messages() -> Vec<Vec<u8>> {
    let others = [
        "ann\0ann\0secret",
        "n,a=ann,n=a=2Cn=3D,r=abc,tokenauth=true\nc=biws,r=$,p=AAAA",
        "n,,n=ann,r=abc\nc=biws,r=$,x=y,p=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
        "r=abc,s=AAAA,i=4096,x=y",
    ];
    let all = bearer_messages().into_iter().chain(others.map(Into::into));
    all.map(String::into_bytes).collect()
}

/// Gives the messages to the server of each mechanism, and to a client of SCRAM.
pub(crate) fn sasl(bytes: &[u8]) -> bool {
    static SIDES: LazyLock<(Vec<Mechanisms>, SaslCredentials)> = LazyLock::new(|| {
        let settings = |name: &str, module: &str| {
            let entry = format!(
                "org.apache.kafka.common.security.{module}LoginModule required username=ann \
                 password=secret user_ann=secret;"
            );
            scope(&[
                ("sasl.enabled.mechanisms", name),
                ("sasl.mechanism.controller.protocol", name),
                (&format!("{}.{}", name.to_lowercase(), jaas::KEY), &entry),
            ])
        };
        let all = [
            settings(SCRAM, "scram.Scram"),
            settings("PLAIN", "plain.Plain"),
            settings("OAUTHBEARER", "oauthbearer.OAuthBearer"),
        ];
        let servers = all
            .iter()
            .map(|it| Mechanisms::new(it, Arc::new(NoCredentials)).unwrap().0);
        (servers.collect(), SaslCredentials::new(&all[0]).unwrap().0)
    });
    let mut client = SIDES.1.start("localhost", NOW).unwrap();
    let _ = client.step(&[]).and_then(|_| client.step(bytes));
    let is_login = |server: &&Mechanisms| {
        let (mut exchange, mut nonce) = (server.start(&server.names()[0]).unwrap(), Vec::new());
        for message in bytes.split(|it| *it == b'\n') {
            let message = Vec::from_iter(message.splitn(2, |it| *it == b'$')).join(&nonce[..]);
            match exchange.step(&message, NOW) {
                Ok(ServerStep::Challenge(it)) => {
                    nonce = it
                        .into_iter()
                        .skip(2)
                        .take_while(|it| *it != b',')
                        .collect();
                }
                end => return end.is_ok(),
            }
        }
        false
    };
    SIDES.0.iter().filter(is_login).count() > 0
}
