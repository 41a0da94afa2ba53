//! Finds the JAAS entry of a mechanism: in `sasl.jaas.config`, or else in the JAAS file.

use std::collections::BTreeMap;

use kraftd_core::types::quote;

use super::{finding, oauth};
pub use kraftd_config::jaas::{Entry, parse};
use kraftd_config::jaas::{KEY, PROPERTY};
use kraftd_config::{Finding, Scope, Severity};

pub(super) const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub(super) const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
pub(super) const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
const BUILT_IN_MODULES: [&str; 4] = [
    PLAIN_MODULE,
    SCRAM_MODULE,
    KERBEROS_MODULE,
    oauth::LOGIN_MODULE,
];

/// The entry of the mechanism `name`, whose login module is `module`. `scope` is the scope of the
/// mechanism.
pub(super) fn find(scope: &Scope, name: &str, module: &str) -> Result<Entry, Finding> {
    let form = format!("{module} required KEY=\"VALUE\" ... ;");
    if let Some(text) = scope.own(KEY) {
        let entry = parse(&text.0).map_err(|error| {
            let fix = format!("write it as: {form}");
            jaas_finding(scope, Severity::Error, &format!("{error:#}"), &fix)
        })?;
        if entry.module != module {
            let rule =
                format!("{name} needs a different login module; Java plugins do not run in kraftd");
            let fix = format!("start the entry with {module}");
            return Err(jaas_finding(scope, Severity::Unsupported, &rule, &fix));
        }
        return Ok(entry);
    }

    if let Some(section) = scope.jaas_section() {
        let entries = section.entries.as_ref().map_err(|error| {
            let fix = if section.is_readable {
                format!("write each section as: NAME {{ {form} }};")
            } else {
                format!("correct -D{PROPERTY}")
            };
            jaas_finding(scope, Severity::Error, &format!("{error:#}"), &fix)
        })?;
        return merge_entries(scope, entries, name, module);
    }

    let others = match scope.set(KEY) {
        Some(_) => format!("; {} does not apply to this mechanism", scope.name_of(KEY)),
        None => String::new(),
    };
    let place = if scope.is_client() {
        ""
    } else {
        " on this listener"
    };
    let key = format!("{}{KEY}", scope.prefix());
    let rule = format!("is not set, and {name} needs a JAAS entry{place}{others}");
    let fix = format!(
        "set it to \"{module} required ... ;\", or specify a JAAS file with \
         KAFKA_OPTS=-D{PROPERTY}=FILE"
    );
    Err(finding(Severity::Error, key, None, &rule, &fix))
}

/// Merges the options of all entries with the login module `module`. The first value of each option
/// counts.
fn merge_entries(
    scope: &Scope,
    entries: &[Entry],
    name: &str,
    module: &str,
) -> Result<Entry, Finding> {
    let is_plugin = |entry: &Entry| !BUILT_IN_MODULES.contains(&entry.module.as_str());
    if let Some(at) = entries.iter().position(is_plugin) {
        // The message omits the module's name: it may be a password that an unpaired quote has
        // displaced.
        let rule = format!("entry {} has a login module that is a Java plugin", at + 1);
        let fix = format!("remove the entry; {} uses {module}", quote(name));
        return Err(jaas_finding(scope, Severity::Unsupported, &rule, &fix));
    }

    let has_password = |module: &str| [PLAIN_MODULE, SCRAM_MODULE].contains(&module);
    let (own, others): (Vec<_>, Vec<_>) = entries.iter().partition(|entry| entry.module == module);
    if own.is_empty() && !has_password(module) {
        let rule = format!("has no entry for {name}");
        let fix = format!("add an entry with {module}");
        return Err(jaas_finding(scope, Severity::Error, &rule, &fix));
    }

    // Java authenticates with the user of either module, whatever the mechanism.
    let others = others
        .into_iter()
        .filter(|entry| has_password(module) && has_password(&entry.module));
    let user = others.flat_map(|entry| &entry.options);
    let user = user.filter(|(key, _)| ["username", "password"].contains(&key.as_str()));

    let mut options = BTreeMap::new();
    for (key, value) in own.into_iter().flat_map(|entry| &entry.options).chain(user) {
        options.entry(key.clone()).or_insert_with(|| value.clone());
    }
    let module = module.to_owned();
    Ok(Entry { module, options })
}

/// A finding on the JAAS entry, whose value is a secret.
pub(super) fn jaas_finding(scope: &Scope, severity: Severity, rule: &str, fix: &str) -> Finding {
    let value = scope.own(KEY).map(|_| "[hidden]".to_owned());
    finding(severity, scope.name_of(KEY), value, rule, fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kraftd_config::jaas::File;
    use kraftd_config::jvm::Options;

    /// The entry of a mechanism on the listener CONTROLLER, with this file.
    fn found(text: &str, module: &str, is_for_client: bool) -> Result<Entry, String> {
        let path = tempfile::NamedTempFile::new().unwrap();
        let text = text
            .replace("PLAIN", PLAIN_MODULE)
            .replace("SCRAM", SCRAM_MODULE);
        std::fs::write(&path, text).unwrap();
        let options = format!("-Dsecret=s3 -D{PROPERTY}=={}", path.path().display());
        let mut file = File::read(&Options::of(&options)).unwrap();
        file.is_for_client = is_for_client;
        let scope = Scope::of(BTreeMap::new()).with_jaas(Some(file.section("CONTROLLER")));
        find(&scope, "M", module).map_err(|it| it.to_string())
    }

    /// With two logins, Java takes user and password by their hash codes. It reads the mark as a
    /// part of the first name.
    const DIFFERENT: [&str; 3] = ["SCRAM before PLAIN", "SCRAM after PLAIN", "byte order mark"];

    #[test]
    fn file_gives_the_login_and_the_users_that_java_reads() {
        let table = std::fs::read_to_string("../../fixtures/4.4.0/config/jaas-files.tsv").unwrap();
        for row in table.lines().skip(1) {
            let row: Vec<_> = row.split('\t').collect();
            let text: String = serde_json::from_str(row[1]).unwrap();
            let java: Option<BTreeMap<String, String>> = serde_json::from_str(row[2]).ok();
            let mut own = found(&text, PLAIN_MODULE, false).ok().map(|it| it.options);
            let is_read =
                |key: &str| key.starts_with("user_") || ["username", "password"].contains(&key);
            own.iter_mut()
                .for_each(|it| it.retain(|key, _| is_read(key)));
            assert_eq!(own != java, DIFFERENT.contains(&row[0]), "{row:?}: {own:?}");
        }
    }

    #[test]
    fn each_mechanism_logs_in_with_its_own_entry() {
        let text = "KafkaServer { SCRAM required username=s; PLAIN required username=p; };
            KafkaClient { SCRAM required username=c; };";
        let user =
            |module, is_client| found(text, module, is_client).unwrap().options["username"].clone();
        assert_eq!(
            [
                user(PLAIN_MODULE, false),
                user(SCRAM_MODULE, false),
                user(SCRAM_MODULE, true)
            ],
            ["p", "s", "c"]
        );
        assert!(
            found(text, oauth::LOGIN_MODULE, false)
                .unwrap_err()
                .contains("has no entry for M")
        );
    }

    #[test]
    fn error_names_the_line_and_no_password() {
        for (text, words) in [
            (
                "KafkaServer {\nPLAIN required\npassword=Tea@4;\n};",
                "line 3 needs an option",
            ),
            (
                "KafkaServer { PLAIN required password=\"Tea${x}\"; };",
                "no option -DNAME",
            ),
            (
                "KafkaServer { PLAIN required a=\"b\"; Tea required; };",
                "entry 2 has a login",
            ),
            ("# Tea\nKafkaServer {};", "comments start with //"),
            (
                "Tea {};",
                "no section controller.KafkaServer or KafkaServer",
            ),
            ("K\0a\0f\0", "is in UTF-16"),
        ] {
            let error = found(text, PLAIN_MODULE, false).unwrap_err();
            assert!(error.contains(words) && !error.contains("Tea"), "{error}");
        }
    }

    #[test]
    fn missing_file_has_another_fix_than_an_invalid_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("jaas.conf");
        let fix = || {
            let options = Options::of(&format!("-D{PROPERTY}={}", path.display()));
            let section = File::read(&options).unwrap().section("CONTROLLER");
            let scope = Scope::of(BTreeMap::new()).with_jaas(Some(section));
            find(&scope, "M", PLAIN_MODULE).unwrap_err().fix
        };
        assert_eq!(fix(), format!("correct -D{PROPERTY}"));
        std::fs::write(&path, "KafkaServer").unwrap();
        assert!(fix().starts_with("write each section"));
    }
}
