//! A number with its noun, for messages.

/// A number with a noun that has a regular plural: `1 batch`, `2 batches`.
#[must_use]
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    let (stem, ending) = match noun.strip_suffix('y') {
        _ if count == "1" => (noun, ""),
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => (stem, "ies"),
        _ if noun.ends_with("ch") || noun.ends_with('s') => (noun, "es"),
        _ => (noun, "s"),
    };
    format!("{count} {stem}{ending}")
}

#[cfg(test)]
mod tests {
    use super::counted;

    #[test]
    fn noun_is_singular_only_for_one() {
        let all = |count| ["key", "entry", "batch"].map(|noun| counted(count, noun));
        assert_eq!(all(1), ["1 key", "1 entry", "1 batch"]);
        assert_eq!(all(0), ["0 keys", "0 entries", "0 batches"]);
    }
}
