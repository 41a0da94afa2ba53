//! Logins with a token of an identity provider.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

use super::*;
use crate::setup::controller::Kraftd;
use crate::setup::program::serve;

/// Serves tokens at `/token` and an error elsewhere, and counts the requests.
fn provider(requests: Arc<AtomicUsize>) -> TcpListener {
    let listener = TcpListener::bind((HOST, 0)).unwrap();
    let parts = [
        r#"{"alg":"none"}"#,
        r#"{"sub":"ops","iat":1,"exp":99999999999}"#,
        "",
    ];
    let token = parts.map(|it| BASE64_URL_SAFE_NO_PAD.encode(it)).join(".");
    let own = listener.try_clone().unwrap();
    std::thread::spawn(move || {
        for mut tcp in own.incoming().flatten() {
            requests.fetch_add(1, SeqCst);
            let mut lines = BufReader::new(tcp.try_clone().unwrap())
                .lines()
                .map_while(Result::ok);
            let (status, body) = match lines.next().is_some_and(|it| it.contains("/token")) {
                true => ("200 OK", format!(r#"{{"access_token":"{token}"}}"#)),
                false => (
                    "401 Unauthorized",
                    r#"{"error":"invalid_client"}"#.to_owned(),
                ),
            };
            drop(write!(tcp, "HTTP/1.0 {status}\r\n\r\n{body}"));
            drop(tcp.shutdown(Shutdown::Write));
            // Unread bytes would reset the connection.
            lines.for_each(drop);
        }
    });
    listener
}

#[test]
fn every_command_gets_one_token_or_names_the_error_of_the_provider() {
    let entry = format!("{SECURITY}.oauthbearer.OAuthBearerLoginModule required");
    let kraftd = Kraftd::start(&[&format!(
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
         listener.name.controller.oauthbearer.sasl.jaas.config=\
         {entry} unsecuredLoginStringClaim_sub=node;"
    )]);
    let settings = |provider: &TcpListener, path: &str| {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.jaas.config={entry} clientId=ops clientSecret=hunter2;\n\
             sasl.login.callback.handler.class=\
             {SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler\n\
             sasl.oauthbearer.token.endpoint.url=http://{}/{path}\n",
            provider.local_addr().unwrap()
        )
    };
    let requests = Arc::new(AtomicUsize::new(0));
    let (provider, ports) = (provider(Arc::clone(&requests)), [kraftd.node.port]);

    // A new cluster describes itself only after its first commit.
    let waiting = "status --wait --ignore no-broker-registered";
    check(waiting, &ports, &settings(&provider, "token"), (0, ""));
    requests.store(0, SeqCst);

    for words in COMMANDS
        .into_iter()
        .chain(["status --ignore no-broker-registered"])
    {
        check(words, &ports, &settings(&provider, "token"), (0, ""));
        assert_eq!(requests.swap(0, SeqCst), 1, "{words}");
    }
    let (mut observe, _dir) = command(OBSERVE, &ports, &settings(&provider, "token"));
    let mut observer = serve(&mut observe);
    observer.until_says("Caught up");
    assert_eq!(observer.lines_with("trying again"), [""; 0]);
    for words in COMMANDS.into_iter().chain([OBSERVE]) {
        let text = check(
            words,
            &ports,
            &settings(&provider, "other"),
            (1, "'invalid_client'"),
        );
        assert!(
            text.contains("Cannot get an OAUTHBEARER token: http://"),
            "{text}"
        );
        assert!(!text.contains("hunter2"), "{text}");
    }
    let silent = TcpListener::bind((HOST, 0)).unwrap();
    let settings = settings(&silent, "token") + "default.api.timeout.ms=100";
    check(
        "state",
        &ports,
        &settings,
        (1, "returned no token within 100 ms"),
    );
}
