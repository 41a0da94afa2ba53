//! One broker with four listeners and an authorizer, and the login of docs/guide/switch.md.

use std::fs;

use kraftd_core::types::log_end::{NoLogEnd, QueryFailure};
use kraftd_network::client::peer::Connection;

use super::client::{TIMEOUT, query, until_led, with_client};
use crate::harness::{
    Builder, CONTROLLER, Cluster, Driver, Kind, OLDEST, SCRIPTS, SOLE_BROKER, extends_cluster,
    free_port, phrase, release, rows, until,
};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/tls");
const PASSWORD: &str = "hunter2";
const AUTHORIZER: &str = "super.users=User:ANONYMOUS;User:CN=client,O=Test\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

struct Listeners {
    cluster: Cluster,
    /// Of the listeners with SSL, SASL_PLAINTEXT and SASL_SSL.
    ports: [u16; 3],
}

extends_cluster!(Listeners);

#[runs::in_ci]
fn documented_access_works_and_each_mistake_is_recognised() {
    for release in rows(&[release()], &[OLDEST]) {
        let mut cluster = Listeners {
            cluster: Builder::standalone(Kind::Kraftd)
                .sole_broker(release)
                .build(),
            ports: std::array::from_fn(|_| free_port()),
        };
        cluster.configure();
        cluster.driver = Driver::start_on(release, "");
        cluster.launch(&["-r", &release[..3]]);
        let address = cluster.bootstrap();
        for topic in ["empty", "full"] {
            cluster.job("create-assigned", &[topic, "2"]);
        }
        until_led(cluster.port(SOLE_BROKER), 2, 2);
        cluster.job("send", &["full", "1", "2"]);

        let user = &cluster.block(0).replace("\\\n", "");
        let allow = format!(
            "kafka-acls.sh --bootstrap-server {address} --add --allow-principal User:kraftd"
        );
        let identity =
            &format!("{allow} --operation Describe --operation DescribeConfigs --cluster");
        let acl = &format!("{allow} --operation Read --topic *");
        cluster.until_note(Some("QueryRejected"));
        cluster.run(user);
        cluster.until_note(Some(if release == OLDEST {
            "Unidentified"
        } else {
            "QueryDenied"
        }));
        cluster.run(identity);
        cluster.until_note(Some("QueryDenied"));
        let describe = acl.replace("Read", "Describe");
        cluster.run(&describe);
        cluster.expect(cluster.ports[2], "", "denied");
        cluster.run(&describe.replace("--add", "--remove --force"));
        cluster.run(acl);
        cluster.until_note(None);
        cluster.try_logins();
        cluster.run(&describe.replace("--allow", "--deny"));
        cluster.expect(cluster.ports[2], "", "denied");
        assert_eq!(cluster[CONTROLLER].lines_with(PASSWORD), [""; 0]);
        assert_eq!(cluster[SOLE_BROKER].lines_with("] ERROR "), [""; 0]);
    }
}

impl Listeners {
    /// A code block of the documentation, with the values of this cluster.
    fn block(&self, index: usize) -> String {
        let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guide/switch.md"));
        let page = page.expect("the page");
        let (_, section) = page
            .split_once("## Turn the protections on")
            .expect("the section");
        let block = section
            .split("```")
            .nth(2 * index + 1)
            .and_then(|it| it.split_once('\n'));
        block
            .expect("a block")
            .1
            .replace("/etc/kraftd/ca.pem", &format!("{STORES}/ca.pem"))
            .replace("/etc/kraftd/", &self.path("").display().to_string())
            .replace("$BROKER_CLIENT_CONFIG", "/dev/null")
            .replace("$BROKER", &self.bootstrap())
            .replace("=CLIENT", "=INTERNAL")
            .replace("$SECRET", PASSWORD)
            .replace("SECRET", PASSWORD)
    }

    fn configure(&mut self) {
        fs::write(self.path("brokers.properties"), self.block(1)).expect("writable");
        let lines = self.block(2) + AUTHORIZER;
        self.add_to_controllers(&lines);
        let ([tls, sasl, both], plain) = (self.ports, self.bootstrap());
        let scram = "scram-sha-512.sasl.jaas.config=\
            org.apache.kafka.common.security.scram.ScramLoginModule required;";
        self.add_to_brokers(&format!(
            "{AUTHORIZER}\nlisteners=PLAINTEXT://{plain},SSL://localhost:{tls},\
             SASL://localhost:{sasl},INTERNAL://localhost:{both}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
             SASL:SASL_PLAINTEXT,INTERNAL:SASL_SSL\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.sasl.{scram}\nlistener.name.internal.{scram}\nssl.client.auth=required\n\
             ssl.keystore.type=PEM\nssl.keystore.location={STORES}/server.pem\n\
             ssl.truststore.type=PEM\nssl.truststore.location={STORES}/ca.pem"
        ));
    }

    fn run(&mut self, command: &str) {
        let words = command.split_whitespace();
        let words = Vec::from_iter(words.map(|word| word.trim_matches(['\'', '"'])));
        let (_, main) = SCRIPTS
            .iter()
            .find(|it| it.0 == words[0])
            .expect("a script");
        let output = self.driver.tool(main, &words[1..]);
        assert_eq!(output.code, 0, "{command}: {output:?}");
        self.until_current(&[SOLE_BROKER]);
    }

    /// Waits for the result of the controller's own test.
    #[track_caller]
    fn until_note(&self, kind: Option<&str>) {
        until(&format!("the note {kind:?}"), TIMEOUT, || {
            let view = with_client(None, self.port(CONTROLLER), async |settings, to| {
                Connection::open(settings, to)
                    .await?
                    .describe_quorum()
                    .await
            });
            let view = format!(
                "{:?}",
                view.expect("a response").local_status.expect("a view")
            );
            assert!(!view.contains(PASSWORD), "{view}");
            kind.map_or_else(|| !view.contains("Query"), |it| view.contains(it))
        });
    }

    /// Queries with the documented file and further `lines`.
    #[track_caller]
    fn expect(&self, port: u16, lines: &str, expected: &str) {
        let file = self.path("client.properties");
        fs::write(&file, self.block(1) + lines).expect("writable");
        let ends = query(
            Some(&file),
            (2, port),
            &until_led(self.port(SOLE_BROKER), 2, 2),
        );
        let outcome = match ends.as_deref() {
            Ok([Ok(empty), Ok(full)]) if (empty.end, full.end) == (0, 2) => "answered",
            Ok([Err(NoLogEnd::Denied), Err(NoLogEnd::Denied)]) => "denied",
            Err(QueryFailure::Rejected(why) | QueryFailure::BrokerCertificate(why))
                if !why.contains(PASSWORD) =>
            {
                why
            }
            _ => "",
        };
        assert!(outcome.contains(expected), "{lines}: {ends:?}");
    }

    fn try_logins(&self) {
        let ([tls, sasl, both], plain) = (self.ports, self.port(SOLE_BROKER));
        let certificate = |name| {
            format!(
                "security.protocol=SSL\nssl.keystore.type=PEM\n\
                 ssl.keystore.location={STORES}/{name}.pem"
            )
        };
        let other_ca = format!("ssl.truststore.location={STORES}/other-ca.pem");
        for (port, lines, expected) in [
            (plain, "security.protocol=PLAINTEXT", "answered"),
            (tls, &certificate("client"), "answered"),
            (sasl, "security.protocol=SASL_PLAINTEXT", "answered"),
            (both, "", "answered"),
            (
                both,
                &self.block(1).replace(PASSWORD, "hunter22"),
                "was refused",
            ),
            (
                both,
                "sasl.mechanism=SCRAM-SHA-256",
                phrase("does not offer"),
            ),
            (both, &other_ca, "certificate"),
            (tls, "security.protocol=SSL", "certificate"),
            (tls, &certificate("self"), "certificate"),
            (tls, "security.protocol=PLAINTEXT", "needs TLS"),
            (plain, "", phrase("does not use TLS")),
            (
                plain,
                "security.protocol=SASL_PLAINTEXT",
                "refused SaslHandshake",
            ),
            (
                sasl,
                "security.protocol=PLAINTEXT",
                phrase("requires SASL authentication"),
            ),
            (
                both,
                "security.protocol=SSL",
                phrase("requires SASL authentication"),
            ),
        ] {
            self.expect(port, lines, expected);
        }
    }
}
