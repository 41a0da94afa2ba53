//! Checks of `authorizer.class.name` and of the configs that the authorizer reads.

use std::collections::BTreeSet;

use kraftd_core::keys::listener_prefix;
use kraftd_core::types::quote;

use super::finding::Severity;
use super::model::{Authorizer, Role, SecurityProtocol};
use super::names::AUTHORIZER;
use super::review::ConfigChecker;
use super::values::Values;

pub(crate) const SUPER_USERS: &str = "super.users";
const ANONYMOUS_PRINCIPAL: &str = "User:ANONYMOUS";
const CLIENT_AUTH_CONFIG: &str = "ssl.client.auth";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// Kafka's own authorizer, which kraftd has built in.
pub(crate) const STANDARD_AUTHORIZER: &str =
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The authorizer of clusters with ZooKeeper.
const ZOOKEEPER_AUTHORIZER: &str = "kafka.security.authorizer.AclAuthorizer";

impl ConfigChecker<'_> {
    /// Rejects classes that kraftd does not know: to ignore one would open the cluster.
    pub(crate) fn check_authorizer(&mut self) {
        let use_standard = format!("use {STANDARD_AUTHORIZER}");
        match self.values.text(AUTHORIZER).unwrap_or_default() {
            STANDARD_AUTHORIZER => self.check_standard_authorizer(),
            "" => {
                for key in [SUPER_USERS, ALLOW_EVERYONE] {
                    if self.values.is_set(key) {
                        let rule = "has no effect without authorizer.class.name";
                        let fix = "set authorizer.class.name, or remove this config";
                        self.warn(key, rule, fix);
                    }
                }
            }
            ZOOKEEPER_AUTHORIZER => {
                let rule = "this authorizer needs ZooKeeper and was removed in Kafka 4.0";
                self.error(AUTHORIZER, rule, &use_standard);
            }
            _ => {
                let rule =
                    "authorizers are Java plugins; kraftd supports only Kafka's StandardAuthorizer";
                let fix = format!("{use_standard}, or remove the config to allow all requests");
                self.find(Severity::Unsupported, AUTHORIZER, rule, &fix);
            }
        }
    }

    fn check_standard_authorizer(&mut self) {
        let users = super_users(self.values);
        if let Some(user) = users.iter().find(|user| !user.contains(':')) {
            let rule = format!("has {}, which is not of the form type:name", quote(user));
            let fix = "write it as User:name; a semicolon separates users";
            self.error(SUPER_USERS, &rule, fix);
        }

        // A distinguished name has commas of its own: `User:CN=a,OU=b`.
        let is_list = |user: &&String| {
            let mut others = user.split(',').skip(1);
            others.any(|part| part.trim().starts_with("User:"))
        };
        if let Some(user) = users.iter().find(is_list) {
            let user = quote(user);
            let rule = format!("has the user {user}, which seems to be a list of several users");
            self.warn(SUPER_USERS, &rule, "separate users by semicolons");
        }

        self.check_lockout(&users);

        let allow = self.values.text(ALLOW_EVERYONE).unwrap_or_default();
        if !allow.eq_ignore_ascii_case("true") && !allow.eq_ignore_ascii_case("false") {
            let rule = "is neither true nor false, which counts as false";
            self.warn(ALLOW_EVERYONE, rule, "write true or false");
        }
    }

    /// Warns if the ACLs can lock out brokers and controllers, which need permissions on the
    /// cluster. On a listener without authentication they are User:ANONYMOUS.
    fn check_lockout(&mut self, users: &BTreeSet<String>) {
        if !self.has_role(Role::Controller) {
            return;
        }
        let Some(first) = self.peer_listener() else {
            return;
        };

        let listener_key = listener_prefix(&first.name) + CLIENT_AUTH_CONFIG;
        let listener_value = self.values.raw(&listener_key).map(str::trim);
        let client_auth = listener_value.or_else(|| self.values.text(CLIENT_AUTH_CONFIG));
        let is_anonymous = match first.protocol {
            SecurityProtocol::Plaintext => true,
            SecurityProtocol::Ssl => client_auth == Some("none"),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => false,
        };

        let is_named = |user: &String| user.starts_with("User:") && user != ANONYMOUS_PRINCIPAL;
        let is_open = allows_everyone(self.values);
        let effect = if is_open {
            &format!(
                "might have access only through {ALLOW_EVERYONE}, so the first ACL on the cluster \
                 resource can lock them out"
            )
        } else {
            "are denied unless an ACL allows them"
        };

        if is_anonymous && !users.contains(ANONYMOUS_PRINCIPAL) {
            let rule = format!(
                "does not contain User:ANONYMOUS, the principal of brokers and controllers on the \
                 listener {}: they {effect}",
                quote(&first.name)
            );
            let fix = "use a listener with client certificates or SASL, and add the principals of \
                brokers and controllers to super.users";
            self.warn(SUPER_USERS, &rule, fix);
        } else if !is_anonymous && !users.iter().any(is_named) {
            let rule =
                format!("contains no authenticated principal: brokers and controllers {effect}");
            self.warn(SUPER_USERS, &rule, "add their principals as User:name");
        } else if !is_anonymous && is_open {
            let rule =
                "the first ACL on the cluster locks out each node that is not in super.users";
            let fix = "check that super.users has the principals of all brokers and controllers";
            self.find(Severity::Note, ALLOW_EVERYONE, rule, fix);
        }
    }
}

/// The authorizer of a valid configuration.
pub(crate) fn from_values(values: &Values) -> Option<Authorizer> {
    (values.text(AUTHORIZER) == Some(STANDARD_AUTHORIZER)).then(|| Authorizer {
        super_users: super_users(values),
        allow_everyone_if_no_acl_found: allows_everyone(values),
    })
}

fn allows_everyone(values: &Values) -> bool {
    let text = values.text(ALLOW_EVERYONE).unwrap_or_default();
    text.eq_ignore_ascii_case("true")
}

fn super_users(values: &Values) -> BTreeSet<String> {
    let text = values.text(SUPER_USERS).unwrap_or_default();
    let users = text.split(';').map(str::trim);
    let users = users.filter(|user| !user.is_empty());
    users.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::STANDARD_AUTHORIZER;

    fn is_warned(lines: &[&str], words: &str) -> bool {
        let class = format!("authorizer.class.name={STANDARD_AUTHORIZER}");
        let lines: Vec<&str> = lines.iter().copied().chain([class.as_str()]).collect();
        texts(&load_lines(&lines).unwrap().warnings).contains(words)
    }

    #[test]
    fn anonymous_brokers_without_rights_are_warned_of() {
        let words = "does not contain User:ANONYMOUS";
        let tls = "listener.security.protocol.map=CONTROLLER:SSL";
        assert!(is_warned(&[], words));
        assert!(is_warned(&["super.users=User:admin"], words));
        assert!(is_warned(&[tls], words));
        assert!(!is_warned(
            &["super.users=User:admin;User:ANONYMOUS"],
            words
        ));
        let required = "listener.name.controller.ssl.client.auth=required";
        assert!(!is_warned(&[tls, required], words));
        let sasl = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT";
        assert!(!is_warned(&[sasl], words));
    }

    #[test]
    fn nodes_that_depend_on_the_open_default_are_warned_of() {
        let (open, words) = ("allow.everyone.if.no.acl.found=true", "the first ACL");
        let sasl = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT";
        assert!(is_warned(&[open, "super.users=User:admin"], words));
        assert!(is_warned(&[open, sasl], words));
        assert!(!is_warned(&[open, "super.users=User:ANONYMOUS"], words));
        assert!(!is_warned(&[open, sasl, "super.users=User:node"], words));
        assert!(!is_warned(&["super.users=User:admin"], words));
    }

    #[test]
    fn users_separated_by_commas_are_warned_of() {
        let words = "seems to be a list";
        for list in ["User:a,User:b", "User:a, User:b", "User:CN=a,OU=b,User:c"] {
            assert!(
                is_warned(&[&format!("super.users={list}")], words),
                "{list}"
            );
        }
        for user in ["User:a", "User:CN=a,OU=b", "User:a,b", "User:CN=a,O=User:b"] {
            assert!(
                !is_warned(&[&format!("super.users={user}")], words),
                "{user}"
            );
        }
    }

    #[test]
    fn authenticated_brokers_without_rights_are_warned_of() {
        let words = "no authenticated principal";
        let sasl = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT";
        for users in ["", "user:broker", "User:ANONYMOUS"] {
            assert!(is_warned(&[sasl, &format!("super.users={users}")], words));
        }
        assert!(!is_warned(&[sasl, "super.users=User:broker"], words));
    }
}
