//! PLAIN (RFC 4616): `[authzid] NUL user NUL password`.

use std::collections::BTreeMap;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use kraftd_core::types::Timestamp;
use sha2::Sha256;

use super::jaas::Entry;
use super::{
    AccountName, AuthError, ClientExchange, Login, SaslClientError, SaslServerError,
    ServerExchange, ServerStep, random,
};

const USER_PREFIX: &str = "user_";

/// The users of a listener. Passwords are stored as HMACs, so that comparisons take constant time.
pub(super) struct Users {
    key: [u8; 32],
    passwords: BTreeMap<String, [u8; 32]>,
}

impl Users {
    /// Reads the options `user_NAME=PASSWORD`.
    pub(super) fn new(entry: &Entry) -> Self {
        let mut users = Self {
            key: random::bytes(),
            passwords: BTreeMap::new(),
        };
        for (option, password) in &entry.options {
            // Java rejects credentials without user or password, so such options have no effect.
            let name = option.strip_prefix(USER_PREFIX).unwrap_or_default();
            if !name.is_empty() && !password.is_empty() {
                let password = users.mac(password).finalize().into_bytes().into();
                users.passwords.insert(name.to_owned(), password);
            }
        }
        users
    }

    pub(super) fn is_empty(&self) -> bool {
        self.passwords.is_empty()
    }

    /// Whether the password is that of the user; `None` for an unknown user.
    pub(super) fn check(&self, name: &str, password: &str) -> Option<bool> {
        let known = self.passwords.get(name);
        // An unknown user costs the same comparison as a known one.
        let expected = known.unwrap_or(&self.key);
        let is_equal = self.mac(password).verify_slice(expected).is_ok();
        known.map(|_| is_equal)
    }

    fn mac(&self, password: &str) -> Hmac<Sha256> {
        let mut mac = Hmac::new_from_slice(&self.key).expect("HMAC takes keys of any length");
        mac.update(password.as_bytes());
        mac
    }
}

/// The server side of a PLAIN exchange.
pub(super) struct Server(pub(super) Arc<Users>);

impl ServerExchange for Server {
    fn step(&mut self, token: &[u8], _: Timestamp) -> Result<ServerStep, AuthError> {
        let text = String::from_utf8_lossy(token);
        // Java's error message reports at most four parts, however many the token has.
        let parts: Vec<_> = text.split('\0').take(4).collect();
        let [authorization, name, password] = parts[..] else {
            let reason = SaslServerError::PlainTokenCount { count: parts.len() };
            let message = Some(reason.to_string());
            return Err(AuthError { message, reason });
        };

        let fail = |java_message: &str, reason| AuthError {
            message: Some(format!("Authentication failed: {java_message}")),
            reason,
        };
        let account = AccountName::User(name.to_owned());
        if name.is_empty() {
            return Err(fail("username not specified", SaslServerError::PlainNoUser));
        }
        if password.is_empty() {
            let reason = SaslServerError::PlainNoPassword(account);
            return Err(fail("password not specified", reason));
        }

        // The client gets the same message for an unknown user as for a wrong password; only the
        // log tells them apart.
        let invalid = |reason| Err(fail("Invalid username or password", reason));
        match self.0.check(name, password) {
            Some(true) => {}
            Some(false) => return invalid(SaslServerError::WrongPassword(account)),
            None => return invalid(SaslServerError::UnknownUser(account)),
        }

        if !authorization.is_empty() && authorization != name {
            let message = "Client requested an authorization id that is different from username";
            let requested = authorization.to_owned();
            let reason = SaslServerError::PlainAuthorizationId { account, requested };
            return Err(fail(message, reason));
        }

        let login = Login::of_user(name.to_owned(), None);
        Ok(ServerStep::Done(Vec::new(), login))
    }
}

/// The client side of a PLAIN exchange.
pub(super) struct Client {
    token: Option<Vec<u8>>,
}

impl Client {
    pub(super) fn new(name: &str, password: &str) -> Self {
        Self {
            token: Some(format!("\0{name}\0{password}").into_bytes()),
        }
    }
}

impl ClientExchange for Client {
    fn step(&mut self, _: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError> {
        Ok(self.token.take())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::auth::jaas;

    fn users() -> Arc<Users> {
        let entry = "M required user_ann=\"pw\" user_=\"e\" user_none=\"\" user_zoë=\"ü\";";
        Arc::new(Users::new(&jaas::parse(entry).unwrap()))
    }

    fn log_in(token: &[u8]) -> Result<Login, AuthError> {
        match Server(users()).step(token, Timestamp(0))? {
            ServerStep::Done(last, login) => {
                assert_eq!(last, b"");
                Ok(login)
            }
            ServerStep::Challenge(_) => panic!("PLAIN has one message"),
        }
    }

    /// The responses of Kafka 4.4.0's `PlainSaslServer` to each token, with the same users.
    #[test]
    fn responses_match_java() {
        for (token, user) in [
            ("\0ann\0pw", "User:ann"),
            ("ann\0ann\0pw", "User:ann"),
            ("\0zoë\0ü", "User:zoë"),
        ] {
            let login = log_in(token.as_bytes()).unwrap();
            assert_eq!(login.principal.to_string(), user);
            assert!(!login.principal.token_authenticated && login.expires_at.is_none());
        }
        const INVALID: &str = "Authentication failed: Invalid username or password";
        const NO_USER: &str = "Authentication failed: username not specified";
        const NO_PASSWORD: &str = "Authentication failed: password not specified";
        const OTHER: &str = "Authentication failed: Client requested an authorization id that is \
                             different from username";
        for (token, message) in [
            ("bob\0ann\0pw", OTHER),
            ("bob\0ann\0no", INVALID),
            ("\0ann\0no", INVALID),
            ("\0bob\0pw", INVALID),
            ("\0Ann\0pw", INVALID),
            ("\0ann\0pw ", INVALID),
            ("\0\0pw", NO_USER),
            ("\0\0", NO_USER),
            ("\0\0e", NO_USER),
            ("\0ann\0", NO_PASSWORD),
            ("\0none\0", NO_PASSWORD),
            ("", "Invalid SASL/PLAIN response: expected 3 tokens, got 1"),
            (
                "ann",
                "Invalid SASL/PLAIN response: expected 3 tokens, got 1",
            ),
            (
                "ann\0pw",
                "Invalid SASL/PLAIN response: expected 3 tokens, got 2",
            ),
            (
                "\0ann\0pw\0",
                "Invalid SASL/PLAIN response: expected 3 tokens, got 4",
            ),
            (
                "\0ann\0pw\0x\0y\0z",
                "Invalid SASL/PLAIN response: expected 3 tokens, got 4",
            ),
        ] {
            let error = log_in(token.as_bytes()).unwrap_err();
            assert_eq!(error.message.as_deref(), Some(message), "{token:?}");
        }
    }

    #[test]
    fn log_contains_user_but_no_password() {
        let reason = |token: &[u8]| log_in(token).unwrap_err().to_string();
        assert_eq!(reason(b"\0ann\0Tea"), "wrong password for user 'ann'");
        assert_eq!(reason(b"\0b\nb\0Tea"), "unknown user 'b\\nb'");
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn client_logs_in_with_its_own_password_only(password in "[^\0]+", other in "[^\0]+") {
            let options = [("user_a".to_owned(), password.clone())].into();
            let users = Arc::new(Users::new(&Entry { module: String::new(), options }));
            let mut client = Client::new("a", &other);
            let token = client.step(b"").unwrap().unwrap();
            let result = Server(users).step(&token, Timestamp(0));
            prop_assert_eq!(result.is_ok(), password == other);
            prop_assert_eq!(client.step(b""), Ok(None));
        }

        #[test]
        fn no_token_panics(token in proptest::collection::vec(0..4_u8, 0..12)) {
            prop_assert!(log_in(&token).is_err());
        }
    }
}
