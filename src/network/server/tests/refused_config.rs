//! The review of a config and the loading of its security report their refusals together.

use std::fs;
use std::sync::Arc;

use kraftd_config::{FindingKind, Purpose, add_further, review};
use kraftd_security::auth::{Credentials, NoCredentials};

use crate::server::security;

const FILE: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";

/// The kinds of the refusals of a config with a missing keystore, a wrong JAAS entry and `more`.
fn refusals_of_all_stages(more: &str) -> Vec<FindingKind> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.properties");
    let text = format!(
        "process.roles=controller\nnode.id=1\nlog.dirs=/data\n\
         controller.listener.names=C\nlisteners=C://localhost:9093\n\
         listener.security.protocol.map=C:SASL_SSL\n\
         controller.quorum.bootstrap.servers=localhost:9093\n\
         ssl.keystore.location=/missing.jks\nssl.keystore.password=secret\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.c.plain.sasl.jaas.config=wrong\n\
         config.providers=file\nconfig.providers.file.class={FILE}\n{more}\n"
    );
    fs::write(&path, text).unwrap();

    let mut reviewed = review(Purpose::Start, &path, &[]);
    let credentials: Arc<dyn Credentials> = Arc::new(NoCredentials);
    let further = security::load(reviewed.config.as_ref().unwrap(), &credentials).unwrap_err();
    add_further(&mut reviewed.findings, further);

    let findings = reviewed.finish().unwrap_err();
    let refusals = findings.iter().filter(|finding| finding.refuses());
    let mut kinds = Vec::from_iter(refusals.map(|finding| finding.kind));
    kinds.dedup();
    kinds
}

#[test]
fn failed_provider_hides_only_the_findings_that_it_may_have_caused() {
    use FindingKind::{Authentication, Provider, Tls, Value};

    let unrelated = "delegation.token.secret.key=${file:/missing:a}";
    let password = "ssl.key.password=${file:/missing:a}";
    let jaas = "listener.name.c.plain.sasl.jaas.config=${file:/missing:a}";
    let unknown_class = "config.providers.file.class=x.Y";
    let cases: [(&[&str], &[FindingKind]); 6] = [
        (&["num.partitions=0"], &[Value, Tls, Authentication]),
        (&[unrelated], &[Provider, Tls, Authentication]),
        (&[password], &[Provider, Authentication]),
        (&[jaas], &[Provider, Tls]),
        // The error is reported at only one of the configs.
        (&[unrelated, password, jaas], &[Provider]),
        (&[unknown_class, password], &[Provider, Authentication]),
    ];
    for (lines, expected) in cases {
        let kinds = refusals_of_all_stages(&lines.join("\n"));
        assert_eq!(kinds, expected, "{lines:?}");
    }
}
