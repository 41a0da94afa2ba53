//! The verdict about a connected client's certificate, compared with a real handshake.

use std::time::Duration;

use kraftd_core::types::credentials::CredentialState;
use rustls::pki_types::UnixTime;

use super::*;

const CLIENT_AUTH: [(&str, &str); 1] = [("ssl.client.auth", "required")];

fn listener(truststore: &str) -> Tls {
    load(&pem("server.pem", truststore, &CLIENT_AUTH))
}

/// The server's side of a connection with this keystore; `None` if the handshake fails.
async fn accept(server: &Tls, keystore: &str) -> Option<Stream> {
    let client = load(&pem(keystore, "ca.pem", &[]));
    let (accepted, _connected) = shake(server, &client, "localhost").await;
    Some(accepted.ok()?.0)
}

#[tokio::test]
async fn reports_of_two_controllers_predict_the_handshake() {
    let truststores = ["ca.pem", "other-ca.pem", "between.pem", "self.pem"];
    let mut outcomes = Vec::new();

    for keystore in ["client.pem", "chained.pem", "self.pem", "forged.pem"] {
        for leader in truststores.map(listener) {
            let Some(stream) = accept(&leader, keystore).await else {
                continue;
            };
            let certificate = leader.client_certificate(&stream).unwrap();

            for truststore in truststores {
                let follower = listener(truststore);
                let passes = accept(&follower, keystore).await.is_some();
                outcomes.push(passes);

                let reported = leader.revalidate_client("L", &certificate, UnixTime::now());
                let digest = follower.truststore_digest("L").unwrap();
                let case = format!("{keystore} at {truststore}");
                assert_eq!(digest.trusts(&reported.unwrap()), passes, "{case}");

                // To the leader, a reload makes the same difference.
                let reloaded = follower.revalidate_client("L", &certificate, UnixTime::now());
                assert_eq!(reloaded.unwrap().state.is_accepted(), passes, "{case}");
            }
        }
    }
    assert!(outcomes.contains(&true) && outcomes.contains(&false));
}

#[tokio::test]
async fn certificates_expire_while_they_are_in_use() {
    const MILLENNIUM: Duration = Duration::from_secs(1_000 * 365 * 86_400);

    let server = listener("ca.pem");
    let stream = accept(&server, "client.pem").await.unwrap();
    let certificate = server.client_certificate(&stream).unwrap();

    for (time, expected) in [
        (UnixTime::now(), CredentialState::CertificateAccepted),
        (
            UnixTime::since_unix_epoch(MILLENNIUM),
            CredentialState::CertificateExpired,
        ),
    ] {
        let of_client = server.revalidate_client("L", &certificate, time).unwrap();
        assert_eq!(of_client.state, expected);
        assert_eq!(server.own_credential("L", time).unwrap().state, expected);
    }
}
