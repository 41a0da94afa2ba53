//! Resolves the `Location` of a redirect by the rule of RFC 3986, section 5.2.

use crate::auth::oauth::HttpUrl;

/// The absolute URL to which `location` refers in a response from `base`, without a fragment.
pub(super) fn resolve(base: &HttpUrl, location: &str) -> String {
    let (location, _fragment) = split_before(location, '#');
    let (location, query) = split_before(location, '?');
    let (base_path, base_query) = split_before(&base.target, '?');

    // A colon ends a scheme only in the first segment. Like Java, this takes `http:g` as relative
    // if the base has the same scheme, which the standard allows.
    let base_scheme = if base.is_tls { "https" } else { "http" };
    let (scheme, rest) = match location.split_once(':') {
        Some((scheme, rest)) if !scheme.contains('/') => (scheme, rest),
        _ => (base_scheme, location),
    };

    if let Some(rest) = rest.strip_prefix("//") {
        let (authority, path) = split_before(rest, '/');
        return format!("{scheme}://{authority}{}{query}", remove_dot_segments(path));
    }

    let target = if rest.is_empty() {
        let query = if query.is_empty() { base_query } else { query };
        format!("{base_path}{query}")
    } else if rest.starts_with('/') {
        remove_dot_segments(rest) + query
    } else {
        let (folder, _) = base_path.rsplit_once('/').unwrap_or_default();
        remove_dot_segments(&format!("{folder}/{rest}")) + query
    };
    format!("{scheme}://{}{target}", base.authority())
}

/// Splits `text` so that the second part begins with the first `delimiter`, or is empty.
fn split_before(text: &str, delimiter: char) -> (&str, &str) {
    text.split_at(text.find(delimiter).unwrap_or(text.len()))
}

/// Applies the segments `.` and `..` of an absolute path.
fn remove_dot_segments(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(kept.pop()),
            _ => kept.push(segment),
        }
    }

    // A path that ends with `.` or `..` names a folder, so the result ends with a slash.
    if path.ends_with("/.") || path.ends_with("/..") {
        kept.push("");
    }
    format!("/{}", kept.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Most rows are the examples of the standard's section 5.4.
    #[test]
    fn location_is_resolved_as_in_the_standard() {
        let base = HttpUrl::parse("http://a/b/c/d;p?q").unwrap();
        for (location, expected) in [
            ("g", "http://a/b/c/g"),
            ("./g", "http://a/b/c/g"),
            ("g/", "http://a/b/c/g/"),
            ("/g", "http://a/g"),
            ("//g", "http://g/"),
            ("?y", "http://a/b/c/d;p?y"),
            ("g?y#s", "http://a/b/c/g?y"),
            ("#s", "http://a/b/c/d;p?q"),
            ("", "http://a/b/c/d;p?q"),
            (".", "http://a/b/c/"),
            ("..", "http://a/b/"),
            ("../../../g", "http://a/g"),
            ("/../g", "http://a/g"),
            ("..g", "http://a/b/c/..g"),
            ("g;x=1/../y", "http://a/b/c/y"),
            ("g?y/../x", "http://a/b/c/g?y/../x"),
            ("http:g", "http://a/b/c/g"),
            ("https://g:81/x/../y?z", "https://g:81/y?z"),
            ("//[::1]:81?y", "http://[::1]:81/?y"),
            ("/g?next=http://x/y", "http://a/g?next=http://x/y"),
            ("g?next=http://x/y", "http://a/b/c/g?next=http://x/y"),
            ("/g/http://x", "http://a/g/http://x"),
        ] {
            assert_eq!(resolve(&base, location), expected, "{location}");
        }
    }
}
