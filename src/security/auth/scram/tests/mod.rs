//! SCRAM exchanges, compared with those of Kafka 4.4.0's `ScramSaslClient` and `ScramSaslServer`,
//! recorded by a small program with a credential from `ScramFormatter.generateCredential`. The
//! single messages below were recorded in the same way.

use std::sync::Arc;

use bytes::Bytes;
use kraftd_core::image::ScramCredential;
use kraftd_core::types::scram::ScramMechanism;
use kraftd_core::types::{Principal, Timestamp};
use proptest::prelude::*;

use super::messages::{ClientFinal, ClientFirst, ServerFinal, ServerFirst};
use super::*;
use crate::auth::{
    AuthError, ClientExchange, Credentials, ServerExchange, ServerStep, TokenCredential,
};

const NOW: Timestamp = Timestamp(1_000);

/// One user and one delegation token.
struct Store {
    user: &'static str,
    password: &'static str,
    salt: &'static str,
    iterations: i32,
}

const ANN: Store = Store {
    user: "ann",
    password: "secret",
    salt: "4r8088tu68fg41rrcf629crkc",
    iterations: 4096,
};

impl Credentials for Store {
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
        let password = (user == self.user).then_some(self.password.as_bytes())?;
        let salted = mechanism.salted(password, self.salt.as_bytes(), 4096);
        let keys = mechanism.keys(&salted);
        Some(ScramCredential {
            salt: Bytes::from_static(self.salt.as_bytes()),
            stored_key: keys.stored.into(),
            server_key: keys.server.into(),
            iterations: self.iterations,
        })
    }

    fn token(&self, id: &str) -> Option<TokenCredential> {
        let expires_at = match id {
            "tokenId" => Timestamp(NOW.0 + 1),
            "expired" => NOW,
            _ => return None,
        };
        let owner = Principal {
            name: "owner".to_owned(),
            ..Principal::default()
        };
        Some(TokenCredential {
            hmac: "aG1hYw==".to_owned(),
            owner,
            expires_at,
        })
    }
}

fn server(mechanism: ScramMechanism, store: Store) -> Server {
    Server::new(mechanism, Arc::new(store), Arc::new(DecoySalts::new()))
}

/// The messages of one exchange in Java.
struct Recorded {
    mechanism: ScramMechanism,
    store: Store,
    messages: [&'static str; 4],
}

const RECORDED: [Recorded; 2] = [
    Recorded {
        mechanism: ScramMechanism::Sha256,
        store: Store {
            user: "a,b=c",
            password: "pä ss",
            salt: "o5gjapua02klu3uann9kpqus4",
            iterations: 4096,
        },
        messages: [
            "n,,n=a=2Cb=3Dc,r=1h9pcf446a7fcn0vik63jq6an8",
            "r=1h9pcf446a7fcn0vik63jq6an813fqhmt1tfgffv0qjrq28qy5eh,\
             s=bzVnamFwdWEwMmtsdTN1YW5uOWtwcXVzNA==,i=4096",
            "c=biws,r=1h9pcf446a7fcn0vik63jq6an813fqhmt1tfgffv0qjrq28qy5eh,\
             p=JVFNqTO0AZ2cQkRg7XKlh/7nQkBtS1VlVpAs/EBw9No=",
            "v=5HU4JWE3VvJIyg9sdufe+t3tAdsv+YCKKM+QXlyPdqY=",
        ],
    },
    Recorded {
        mechanism: ScramMechanism::Sha512,
        store: ANN,
        messages: [
            "n,,n=ann,r=1zysok4h04ju8jm0t7ppaw1ky",
            "r=1zysok4h04ju8jm0t7ppaw1ky1s5xiqkwenbfwi2qgcampprwn,\
             s=NHI4MDg4dHU2OGZnNDFycmNmNjI5Y3JrYw==,i=4096",
            "c=biws,r=1zysok4h04ju8jm0t7ppaw1ky1s5xiqkwenbfwi2qgcampprwn,\
             p=huZbIlMXFxZWVUNZsI1s9npf9dxM2WOrMO8iliTYWEZmuTXAdK7A5OweUxf2+ZkIN7aWsIQn7xLX3/ZCSnH1\
             uA==",
            "v=x5tHi6LJYW88bw/g46koyaZZaEj+xtI3/tLegzJ25h/o/XG/J6lTlZ8QzGYiDVpLuVx32bf9S3KWu4008y38\
             GA==",
        ],
    },
];

#[test]
fn server_messages_match_java() {
    for Recorded {
        mechanism,
        store,
        messages,
    } in RECORDED
    {
        let user = store.user;
        let [first, challenge, last, signature] = messages.map(str::as_bytes);
        let nonce = ServerFirst::parse(challenge).unwrap().nonce;
        let nonce = &nonce[ClientFirst::parse(first).unwrap().nonce.len()..];
        let server = server(mechanism, store);
        let started = server.challenge(first, NOW, nonce).unwrap();
        assert_eq!(started.server_first.as_bytes(), challenge);
        let ServerStep::Done(token, login) = server.finish(started, last).unwrap() else {
            panic!("the login needs another step");
        };
        assert_eq!(token, signature);
        assert_eq!(login.principal.to_string(), format!("User:{user}"));
        assert!(!login.principal.token_authenticated);
        assert_eq!(login.expires_at, None);
    }
}

#[test]
fn client_messages_match_java() {
    for recorded in RECORDED {
        let Store { user, password, .. } = recorded.store;
        let [first, challenge, last, signature] = recorded.messages.map(str::as_bytes);
        let nonce = ClientFirst::parse(first).unwrap().nonce;
        let mut client = Client::with_nonce(recorded.mechanism, user, password, false, nonce);
        assert_eq!(client.step(b"").unwrap().unwrap(), first);
        assert_eq!(client.step(challenge).unwrap().unwrap(), last);
        assert_eq!(client.step(signature).unwrap(), None);
        assert!(client.step(b"").is_err());
    }
}

/// Runs a login; the error is the server's.
fn log_in(server: &mut Server, mut client: Client) -> Result<crate::auth::Login, AuthError> {
    let mut token = Vec::new();
    loop {
        token = client.step(&token).unwrap().unwrap();
        match server.step(&token, NOW)? {
            ServerStep::Challenge(challenge) => token = challenge,
            ServerStep::Done(last, login) => {
                assert_eq!(client.step(&last).unwrap(), None);
                return Ok(login);
            }
        }
    }
}

#[test]
fn token_login_has_owner_and_expiry_of_token() {
    for mechanism in [ScramMechanism::Sha256, ScramMechanism::Sha512] {
        let client = |id: &str, hmac: &str| Client::new(mechanism, id, hmac, true);
        let login = log_in(&mut server(mechanism, ANN), client("tokenId", "aG1hYw==")).unwrap();
        assert_eq!(login.principal.to_string(), "User:owner");
        assert!(login.principal.token_authenticated);
        assert_eq!(login.expires_at, Some(Timestamp(NOW.0 + 1)));
        for (id, hmac, reason) in [
            (
                "tokenId",
                "other",
                "wrong password for delegation token 'tokenId'",
            ),
            (
                "expired",
                "aG1hYw==",
                "unknown or expired delegation token 'expired'",
            ),
            ("ann", "secret", "unknown or expired delegation token 'ann'"),
            ("no", "", "unknown or expired delegation token 'no'"),
        ] {
            let error = log_in(&mut server(mechanism, ANN), client(id, hmac)).unwrap_err();
            assert_eq!(
                (error.message, error.reason.to_string()),
                (None, reason.to_owned())
            );
        }
    }
}

#[test]
fn login_rejected_when_user_or_password_is_wrong() {
    let mechanism = ScramMechanism::Sha512;
    let client = |user: &str, password: &str| Client::new(mechanism, user, password, false);
    for (user, password, reason) in [
        ("ann", "Secret", "wrong password for user 'ann'"),
        ("ann", "", "wrong password for user 'ann'"),
        ("bob\n", "secret", "unknown user 'bob\\n'"),
        ("tokenId", "aG1hYw==", "unknown user 'tokenId'"),
    ] {
        let error = log_in(&mut server(mechanism, ANN), client(user, password)).unwrap_err();
        assert_eq!(
            (error.message, error.reason.to_string()),
            (None, reason.to_owned())
        );
    }
    let weak = Store {
        iterations: 4095,
        ..ANN
    };
    let error = log_in(&mut server(mechanism, weak), client("ann", "secret")).unwrap_err();
    let reason = "the credential of user 'ann' has 4095 iterations, fewer than 4096";
    assert_eq!((error.message, &*error.reason.to_string()), (None, reason));
}

#[test]
fn unknown_user_always_gets_the_same_salt() {
    let decoys = Arc::new(DecoySalts::new());
    let salt = |mechanism, user: &str| {
        let server = Server::new(mechanism, Arc::new(ANN), Arc::clone(&decoys));
        let first = format!("n,,n={user},r=x");
        let challenge = server.challenge(first.as_bytes(), NOW, "y").unwrap();
        let message = ServerFirst::parse(challenge.server_first.as_bytes()).unwrap();
        assert_eq!(message.iterations, 4096);
        String::from_utf8(message.salt).unwrap()
    };
    let bob = salt(ScramMechanism::Sha256, "bob");
    assert_eq!(salt(ScramMechanism::Sha256, "bob"), bob);
    assert_ne!(salt(ScramMechanism::Sha256, "eve"), bob);
    assert_ne!(salt(ScramMechanism::Sha512, "bob"), bob);
    assert!((23..=26).contains(&bob.len()), "{bob}");
}

#[test]
fn first_client_message_parsed_like_java() {
    let name = |text: &str| ClientFirst::parse(text.as_bytes()).map(|it| it.name);
    for (text, expected) in [
        ("n,,n=a,r=x", "a"),
        ("n,a=a,n=a,r=x", "a"),
        ("n,,m=x,n=a,r=x", "a"),
        ("n,,n=a=3DC,r=x", "a=C"),
        ("n,,n==3D2C,r=x", "=2C"),
        ("n,,n=a b\t,r=x", "a b\t"),
        ("n,,n=a,r=x=y", "a"),
        ("n,,n=a,r=x,b=c,d=e=f", "a"),
    ] {
        assert_eq!(name(text).as_deref(), Some(expected), "{text}");
    }
    for text in [
        "",
        "n,,n=a,r=x,",
        "n,a=,n=a,r=x",
        "y,,n=a,r=x",
        "p=tls-unique,,n=a,r=x",
        "n,,m=,n=a,r=x",
        "n,,m=x,m=y,n=a,r=x",
        "n,,n=,r=x",
        "n,,n=a=2c,r=x",
        "n,,n=a=,r=x",
        "n,,n=é,r=x",
        "n,,n=a,r=",
        "n,,n=a,r=x y",
        "n,,n=a,r=x,b=",
        "n,,n=a,r=x,=c",
        "n,,n=a,r=x,b1=c",
        "n,,n=a,r=x,b=é",
        "n,n=a,r=x",
        "n,,r=x,n=a",
        "n,,n=a,r=x\n",
        "n,,n=a\0,r=x",
    ] {
        assert_eq!(name(text), None, "{text:?}");
    }
    let token = |text: &str| {
        let message = ClientFirst::parse(text.as_bytes()).unwrap();
        message.extension(TOKEN_EXTENSION).map(str::to_owned)
    };
    assert_eq!(token("n,,n=a,r=x,tokenauth=TRUE").as_deref(), Some("TRUE"));
    let twice = "n,,n=a,r=x,tokenauth=true,tokenauth=no";
    assert_eq!(token(twice).as_deref(), Some("no"));
}

#[test]
fn different_authorization_id_rejected_like_java() {
    let server = server(ScramMechanism::Sha256, ANN);
    let start = |text: &str| server.challenge(text.as_bytes(), NOW, "y").map(drop);
    assert_eq!(start("n,a=ann,n=ann,r=x"), Ok(()));
    for text in [
        "n,a=bob,n=ann,r=x",
        "n,a=ann,n=bob,r=x",
        "n,a=a=2Cb,n=a=2Cb,r=x",
    ] {
        let expected = "Authentication failed: Client requested an authorization id that is \
                        different from username";
        let message = start(text).unwrap_err().message;
        assert_eq!(message.as_deref(), Some(expected), "{text}");
    }
}

#[test]
fn invalid_last_client_message_rejected_like_java() {
    let valid = "A".repeat(43) + "=";
    for (text, reason) in [
        ("c=biws,r=%N,p=AAAA", "wrong password for user 'ann'"),
        ("c=biws,r=%N,p=", "wrong password for user 'ann'"),
        ("c=,r=%N,a=b,p=%P", "wrong password for user 'ann'"),
        ("c=biws,r=zz%N,p=%P", "the client changed the nonce"),
        ("c=biws,r=%Nz,p=%P", "the client changed the nonce"),
        ("c=biws,r=%N,p=%P,a=b", "invalid last message"),
        ("c=biws,p=%P,r=%N", "invalid last message"),
        ("c=biw,r=%N,p=%P", "invalid last message"),
        ("c=biws,r=%N,p=A A=", "invalid last message"),
        ("c=biws,r=%N", "invalid last message"),
        ("", "invalid last message"),
    ] {
        let server = server(ScramMechanism::Sha256, ANN);
        let started = server.challenge(b"n,,n=ann,r=x", NOW, "y").unwrap();
        let token = text.replace("%N", "xy").replace("%P", &valid);
        let error = server.finish(started, token.as_bytes()).unwrap_err();
        assert_eq!(
            (error.message, &*error.reason.to_string()),
            (None, reason),
            "{text}"
        );
    }
}

#[test]
fn extensions_are_part_of_the_proof() {
    // Java checks rebuilt messages, which lack some of these.
    let mechanism = ScramMechanism::Sha256;
    let mut server = server(mechanism, ANN);
    let first = "m=x,n=ann,r=x,zz=1,a=2";
    let ServerStep::Challenge(challenge) =
        server.step(format!("n,,{first}").as_bytes(), NOW).unwrap()
    else {
        panic!("no challenge");
    };
    let challenge = ServerFirst::parse(&challenge).unwrap();
    let last = format!("c=biws,r={},zz=1,a=2", challenge.nonce);
    let salted = mechanism.salted(b"secret", &challenge.salt, challenge.iterations);
    let text = auth_message(first, challenge.text, &last);
    let signature = mechanism.hmac(&mechanism.keys(&salted).stored, &text);
    let proof = xor(&mechanism.hmac(&salted, b"Client Key"), &signature);
    let last = format!("{last},p={}", messages::encode(&proof));
    let step = server.step(last.as_bytes(), NOW).unwrap();
    assert!(matches!(step, ServerStep::Done(..)));
}

#[test]
fn invalid_server_messages_rejected_like_java() {
    let started = || {
        let mut client = Client::with_nonce(ScramMechanism::Sha256, "a", "x", false, "N");
        client.step(b"").unwrap();
        client
    };
    for text in [
        "r=N1,s=eA==,i=4096",
        "r=N,s=eA==,i=4096",
        "r=N1,s=,i=4096",
        "r=N1,s=eA==,i=04096",
        "r=N1,s=eB==,i=4096",
        "m=a,r=N1,s=eA==,i=4096,x=y",
    ] {
        assert!(started().step(text.as_bytes()).is_ok(), "{text}");
    }
    for text in [
        "r=N1,s=eA==,i=4095",
        "r=N1,s=eA==,i=+4096",
        "r=N1,s=eA==,i=99999999999",
        "r=N1,s=eA,i=4096",
        "r=1N,s=eA==,i=4096",
        "e=other",
        "",
        "r=N1,s=eA==,i=1000001",
    ] {
        assert!(started().step(text.as_bytes()).is_err(), "{text}");
    }
    for (text, error) in [
        (
            "e=other-error",
            "the server rejected the authentication: other-error",
        ),
        (
            "v=AAAA",
            "the server does not know the password: invalid SCRAM signature",
        ),
        (
            "v=",
            "the server does not know the password: invalid SCRAM signature",
        ),
        ("e=a=b", "the server's last SCRAM message is invalid"),
        ("e=a,x=y", "the server's last SCRAM message is invalid"),
        ("e=", "the server's last SCRAM message is invalid"),
        ("v=AAA", "the server's last SCRAM message is invalid"),
        ("", "the server's last SCRAM message is invalid"),
    ] {
        let mut client = started();
        client.step(b"r=N1,s=eA==,i=4096").unwrap();
        assert_eq!(
            client
                .step(text.as_bytes())
                .map_err(|error| error.to_string()),
            Err(error.to_owned()),
            "{text}"
        );
    }
}

proptest! {
    #![proptest_config(kraftd_test_support::seeded_config())]

    #[test]
    fn no_message_panics(
        mut message in proptest::collection::vec(any::<u8>(), 0..40),
        text in "[ncrspimvea]=?[a,=2CD]{0,4}(,[a-z]{0,2}=?[ A-Za-z0-9=/é]{0,5}){0,6}",
    ) {
        for message in [std::mem::take(&mut message), text.into_bytes()] {
            ClientFirst::parse(&message);
            ServerFirst::parse(&message);
            ClientFinal::parse(&message);
            ServerFinal::parse(&message);
            let server = server(ScramMechanism::Sha256, ANN);
            let started = server.challenge(b"n,,n=bob,r=x", NOW, "y").unwrap();
            prop_assert!(server.finish(started, &message).is_err());
        }
    }

    #[test]
    fn any_ascii_name_and_password_can_log_in(name in "[\x01-\x7f]{1,12}", password in ".*") {
        prop_assert!(is_name(&name));
        let mechanism = ScramMechanism::Sha256;
        let first = Client::with_nonce(mechanism, &name, &password, false, "x").step(b"").unwrap();
        let first = first.unwrap();
        prop_assert_eq!(ClientFirst::parse(&first).unwrap().name, name);
    }
}

#[test]
fn very_long_nonce_is_not_kept() {
    for (length, is_accepted) in [(100, true), (5_000, false)] {
        let first = format!("n,,n=ann,r={}", "x".repeat(length));
        let step = server(ScramMechanism::Sha256, ANN).step(first.as_bytes(), NOW);
        assert_eq!(step.is_ok(), is_accepted);
    }
}
