//! The options that a JVM would get in the place of this process: from its command line under the
//! name `java`, otherwise from `KAFKA_OPTS`.

use std::env;
use std::net::IpAddr;
use std::path::Path;
use std::sync::LazyLock;

/// The JVM options whose value is the next word.
const VALUE_FLAGS: &str = "-cp -classpath --class-path -p --module-path --upgrade-module-path \
    --add-modules --add-opens --add-exports --add-reads --limit-modules --patch-module \
    --enable-native-access";

/// The system property that limits a JVM to IPv4.
pub const PREFER_IPV4_STACK: &str = "java.net.preferIPv4Stack";
/// The system property that orders the addresses of a name.
pub const PREFER_IPV6_ADDRESSES: &str = "java.net.preferIPv6Addresses";

/// The IP versions that a JVM uses, and which of them it prefers for a name that has both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IpVersions {
    OnlyIpv4,
    #[default]
    Ipv4First,
    Ipv6First,
    /// The order of the system's resolver.
    AsResolved,
}

impl IpVersions {
    /// The address that a JVM would choose among the resolved addresses of a host.
    pub fn preferred<T>(
        self,
        found: impl IntoIterator<Item = T>,
        ip_of: impl Fn(&T) -> IpAddr,
    ) -> Option<T> {
        let mut found = found.into_iter();
        // `false` sorts first, and the first of equal addresses wins.
        match self {
            Self::OnlyIpv4 => found.find(|address| ip_of(address).is_ipv4()),
            Self::Ipv4First => found.min_by_key(|address| ip_of(address).is_ipv6()),
            Self::Ipv6First => found.min_by_key(|address| ip_of(address).is_ipv4()),
            Self::AsResolved => found.next(),
        }
    }
}

/// Options of a JVM, in the order in which it reads them. They can contain passwords.
#[derive(Clone, Default)]
pub struct Options(Vec<String>);

/// The options of this process.
#[must_use]
pub fn options() -> &'static Options {
    static OPTIONS: LazyLock<Options> = LazyLock::new(|| {
        let variable = |name| env::var(name).unwrap_or_default();
        let mut words = split_quoted_words(&variable("JAVA_TOOL_OPTIONS"));
        words.extend(split_quoted_words(&variable("JDK_JAVA_OPTIONS")));
        match command_line() {
            Some(line) => words.extend_from_slice(split(&line).0),
            // Kafka's scripts let the shell split this variable, which keeps the quotes.
            None => words.extend(variable("KAFKA_OPTS").split_whitespace().map(Into::into)),
        }
        words.extend(split_quoted_words(&variable("_JAVA_OPTIONS")));
        Options(words)
    });
    &OPTIONS
}

/// The arguments of this process, if its name is `java`.
#[must_use]
pub fn command_line() -> Option<Vec<String>> {
    let mut words = env::args_os();
    let is_java = Path::new(&words.next()?).file_name()? == "java";
    is_java.then(|| words.map(|word| word.to_string_lossy().into()).collect())
}

/// Splits the arguments of `java` into the JVM options, and the main class with its arguments.
#[must_use]
pub fn split(line: &[String]) -> (&[String], &[String]) {
    let mut at = 0;
    while let Some(word) = line.get(at).filter(|word| word.starts_with(['-', '@'])) {
        at += 1 + usize::from(VALUE_FLAGS.split(' ').any(|option| option == word));
    }
    line.split_at(at.min(line.len()))
}

/// Splits at spaces outside of quotes.
fn split_quoted_words(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut open_quote = None;
    for letter in text.chars() {
        match (open_quote, letter) {
            (None, '"' | '\'') => open_quote = Some(letter),
            (Some(quote), _) if quote == letter => open_quote = None,
            (None, _) if letter.is_whitespace() => words.push(String::new()),
            _ => words.last_mut().expect("starts with a word").push(letter),
        }
    }

    words.retain(|word| !word.is_empty());
    words
}

impl Options {
    /// Parses options that are written as in `KAFKA_OPTS`.
    #[must_use]
    pub fn of(text: &str) -> Self {
        Self(text.split_whitespace().map(Into::into).collect())
    }

    /// The value of `-DNAME=VALUE`. The last one counts; without `=` it is empty.
    #[must_use]
    pub fn property(&self, name: &str) -> Option<&str> {
        let properties = self.words().filter_map(|word| word.strip_prefix("-D"));
        let mut pairs = properties.map(|text| text.split_once('=').unwrap_or((text, "")));
        pairs.rfind(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// The value of a system property: from `-DNAME=VALUE`, or else the value that a JVM itself
    /// gives a common property such as `user.home`.
    #[must_use]
    pub fn system_property(&self, name: &str) -> Option<String> {
        let own = match name {
            "user.home" => env::var("HOME").ok(),
            "user.name" => env::var("USER").ok(),
            "user.dir" => env::current_dir().ok().map(|dir| dir.display().to_string()),
            "file.separator" => Some("/".to_owned()),
            _ => None,
        };
        self.property(name).map(str::to_owned).or(own)
    }

    /// The IP versions of a JVM with these options.
    #[must_use]
    pub fn ip_versions(&self) -> IpVersions {
        let value = |name| self.property(name).unwrap_or_default().to_lowercase();
        match (&*value(PREFER_IPV4_STACK), &*value(PREFER_IPV6_ADDRESSES)) {
            ("true", _) => IpVersions::OnlyIpv4,
            (_, "true") => IpVersions::Ipv6First,
            (_, "system") => IpVersions::AsResolved,
            _ => IpVersions::Ipv4First,
        }
    }

    /// The class path on the command line. Kafka's scripts list each jar in it.
    #[must_use]
    pub fn class_path(&self) -> Option<&str> {
        let is_flag = |word: &str| matches!(word, "-cp" | "-classpath" | "--class-path");
        let pair = self.0.windows(2).rfind(|pair| is_flag(&pair[0]))?;
        Some(&pair[1])
    }

    /// The jar and the argument of each `-javaagent`.
    pub fn agents(&self) -> impl Iterator<Item = (&str, &str)> {
        let agents = self
            .words()
            .filter_map(|word| word.strip_prefix("-javaagent:"));
        agents.map(|agent| agent.split_once('=').unwrap_or((agent, "")))
    }

    /// All options.
    pub fn words(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_value_of_a_property_counts() {
        let options = Options::of("-Da=1 -Xmx1G -Da==2=3 -Db -Dab=4");
        assert_eq!(options.property("a"), Some("=2=3"));
        assert_eq!(options.property("b"), Some(""));
        assert_eq!(options.property("c"), None);
    }

    #[test]
    fn value_of_an_option_is_not_the_main_class() {
        let line = Options::of("-Xmx1G -cp kafka.Kafka --add-opens a/b=c Main -x").0;
        assert_eq!(split(&line).1, ["Main", "-x"]);
        assert!(split(&Options::of("-cp").0).1.is_empty());
    }

    #[test]
    fn options_choose_among_the_addresses_of_a_name() {
        let v4_only = "-Djava.net.preferIPv4Stack=TRUE -Djava.net.preferIPv6Addresses=true";
        for (options, found, expected) in [
            ("", "::1 10.0.0.1 10.0.0.2", Some("10.0.0.1")),
            ("", "::1", Some("::1")),
            (
                "-Djava.net.preferIPv6Addresses=true",
                "10.0.0.1 ::1",
                Some("::1"),
            ),
            (
                "-Djava.net.preferIPv6Addresses=system",
                "::1 10.0.0.1",
                Some("::1"),
            ),
            (v4_only, "::1 10.0.0.1", Some("10.0.0.1")),
            (v4_only, "::1", None),
        ] {
            let versions = Options::of(options).ip_versions();
            let chosen = versions.preferred(found.split(' '), |text| text.parse().unwrap());
            assert_eq!(chosen, expected, "{options} {found}");
        }
    }

    #[test]
    fn quotes_keep_spaces() {
        let words = split_quoted_words(" -Da=\"b 'c\"  '-Dd=e f'\t-g ");
        assert_eq!(words, ["-Da=b 'c", "-Dd=e f", "-g"]);
    }
}
