//! The trust store in the options of a JVM.

use super::*;
use crate::transport::tls::sources::read_jvm_trust;
use kraftd_config::jvm::Options;

/// The number of trusted certificates or the error, then the warnings.
fn outcome(options: &str) -> String {
    let options = options.replace("-D", "-Djavax.net.ssl.");
    let options = Options::of(&options.replace("DIR/", &fixture("")));
    let mut warnings = Vec::new();
    let result = match read_jvm_trust(&options, &mut warnings) {
        None => "public CAs".to_owned(),
        Some(Ok(certificates)) => format!("{} trusted", certificates.len()),
        Some(Err(problem)) => problem.rule,
    };
    let warnings = warnings.into_iter().map(|it| it.rule);
    Vec::from_iter([result].into_iter().chain(warnings)).join("; ")
}

#[test]
fn trust_store_of_the_jvm_is_read_or_the_option_is_named() {
    for (options, expected) in [
        ("-DkeyStore=DIR/keytool.jks", "public CAs"),
        ("-DtrustStore=DIR/trust.jks", "1 trusted"),
        (
            "-DtrustStore=DIR/trust.jks -DtrustStorePassword=",
            "1 trusted",
        ),
        (
            "-DtrustStore=DIR/trust.p12 -DtrustStorePassword=secret -DtrustStoreType=jks",
            "1 trusted",
        ),
        (
            "-DtrustStore=DIR/trust.p12 -DtrustStorePassword=hunter2",
            "and -Djavax.net.ssl.trustStorePassword does not open",
        ),
        (
            "-DtrustStore=DIR/trust.p12",
            "trustStorePassword is not set",
        ),
        (
            "-DtrustStore=DIR/openssl-trust.p12 -DtrustStorePassword=secret",
            "is a truststore without",
        ),
        (
            "-DtrustStore=DIR/trust.jks -DtrustStoreType=BCFKS",
            "is not a JKS or PKCS12 file",
        ),
        ("-DtrustStore=NONE", "trustStore=NONE is not a JKS"),
        (
            "-DtrustStore=missing",
            "public CAs; is not set, and -Djavax.net.ssl.trustStore=missing does not point to",
        ),
    ] {
        let outcome = outcome(options);
        assert!(outcome.contains(expected), "{options}: {outcome}");
        assert!(!outcome.contains("hunter2"), "{outcome}");
    }
}

#[test]
fn check_of_revocation_is_not_dropped_silently() {
    let problem = |text| crate::transport::tls::sources::check_revocation(&Options::of(text));
    assert!(
        problem("-Dcom.sun.net.ssl.checkRevocation=TRUE")
            .unwrap()
            .rule
            .contains("revoked")
    );
    assert_eq!(problem("-Dcom.sun.net.ssl.checkRevocation=false"), None);
}
