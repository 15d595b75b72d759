//! Removes credentials from free text: those that have a common form, and values that were redacted from objects.

use std::collections::BTreeSet;

use regex::Regex;

/// What replaces a removed value.
pub(super) const REDACTED: &str = "<redacted>";
/// Shorter credentials are not searched for, because values such as `true` also occur in ordinary text.
const SHORTEST_CREDENTIAL: usize = 6;
/// The same for a value that nothing marks as a credential.
const SHORTEST_VALUE: usize = 16;
/// The end of a field's or a flag's name, and the separator before its value. The quote may be escaped, as in a JSON log line.
const FIELD: &str = r#"(?i)(?:password|passwd|token|secret|(?:api|access|secret|private)[_-]?key(?:_id)?)\\?"?[ \t]*[=:][ \t]*"#;
const CREDENTIAL_WORDS: [&str; 8] = ["PASS", "PWD", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "AUTH", "DSN"];

/// Knows what to remove.
#[derive(Debug)]
pub(super) struct Scrubber {
    /// Each has the groups `before` and `value`.
    patterns: Vec<Regex>,
    known: BTreeSet<String>,
}

impl Scrubber {
    pub(super) fn new() -> Result<Self, regex::Error> {
        let patterns = [
            (
                "-----BEGIN [A-Z ]*PRIVATE KEY-----",
                r"(?s:.*?)-----END [A-Z ]*PRIVATE KEY-----|[A-Za-z0-9+/=\s\\]+",
            ),
            // Greedy, because a password may contain an unescaped `@` or `/`.
            (r#"://[^\s"/:@]*:"#, r#"[^\s"]*@"#),
            ("://", r#"[^\s"/:@]+@"#),
            (r#"://[^\s"?]*\?"#, r#"[^\s"\\]+"#),
            (r#"(?i)(?:\bbearer|authorization\\?"?[=:] ?\\?"?\w+) "#, r"[\w.~+/=-]{8,}"),
            (format!(r#"{FIELD}\\""#).as_str(), r#"[^"\\\n]+"#),
            (format!(r#"{FIELD}""#).as_str(), r#"(?:[^"\\\n]|\\.)+"#),
            (format!("{FIELD}'").as_str(), r"[^'\n]+"),
            (FIELD, r#"[^\s"'\\]+"#),
        ]
        .map(|(before, value)| Regex::new(&format!("(?<before>{before})(?<value>{value})")));
        Ok(Self { patterns: patterns.into_iter().collect::<Result<_, _>>()?, known: BTreeSet::new() })
    }

    /// Remembers a value that was redacted from an object. `name` is that of its variable, header or flag, if it has one.
    pub(super) fn remember(&mut self, name: &str, value: &str) {
        let name = name.to_ascii_uppercase();
        let is_credential = CREDENTIAL_WORDS.iter().any(|word| name.contains(word));
        let shortest = if is_credential { SHORTEST_CREDENTIAL } else { SHORTEST_VALUE };
        let lines = value.lines().map(str::trim).filter(|line| line.len() >= shortest);
        let embedded = self.patterns.iter().flat_map(|pattern| pattern.captures_iter(value));
        let embedded = embedded.filter_map(|found| Some(found.name("value")?.as_str().trim_end_matches('@')));
        for text in lines.chain(embedded.filter(|text| text.len() >= SHORTEST_CREDENTIAL)) {
            // As it appears in a JSON log line.
            self.known.insert(text.replace('\\', r"\\").replace('"', r#"\""#));
            self.known.insert(text.to_owned());
        }
    }

    /// Removes the credentials that have a common form.
    pub(super) fn patterns(&self, text: &str) -> String {
        self.patterns.iter().fold(text.to_owned(), |text, pattern| {
            let replaced = pattern.replace_all(&text, |found: &regex::Captures<'_>| {
                let group = |name| found.name(name).map_or("", |group| group.as_str());
                let at = if group("value").ends_with('@') { "@" } else { "" };
                format!("{}{REDACTED}{at}", group("before"))
            });
            replaced.into_owned()
        })
    }

    /// Removes those, and the remembered values.
    pub(super) fn text(&self, text: &str) -> String {
        let mut known: Vec<&String> = self.known.iter().filter(|value| text.contains(*value)).collect();
        // Longest first, so that no part is left of a value that contains another.
        known.sort_by_key(|value| std::cmp::Reverse(value.len()));
        self.patterns(&known.into_iter().fold(text.to_owned(), |text, value| text.replace(value, REDACTED)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_of_a_common_form_are_removed() {
        let scrubber = Scrubber::new().unwrap();
        for (text, wanted) in [
            ("postgres://app:s3@c/r@db:5432/x failed", "postgres://app:<redacted>@db:5432/x failed"),
            ("redis://:s3cr@db", "redis://:<redacted>@db"),
            ("https://s3cr@git.example/a", "https://<redacted>@git.example/a"),
            ("GET https://s3.example/a?sig=s3cr&b=1 failed", "GET https://s3.example/a?<redacted> failed"),
            ("Authorization: Basic czNjcjpzM2Ny", "Authorization: Basic <redacted>"),
            ("sent bearer eyJhbGci.s3cr", "sent bearer <redacted>"),
            ("host=db PGPASSWORD=s3,c&r port=1", "host=db PGPASSWORD=<redacted> port=1"),
            (r#"{"api_key": "s3 \" cr","a":1}"#, r#"{"api_key": "<redacted>","a":1}"#),
            (r#"{"message":"{\"token\":\"s3 cr\"}"}"#, r#"{"message":"{\"token\":\"<redacted>\"}"}"#),
            ("password: 's3 cr'", "password: '<redacted>'"),
            (
                "-----BEGIN EC PRIVATE KEY-----\ns3cr\n-----END EC PRIVATE KEY----- loaded",
                "-----BEGIN EC PRIVATE KEY-----<redacted> loaded",
            ),
            ("-----BEGIN PRIVATE KEY-----\ns3cr", "-----BEGIN PRIVATE KEY-----<redacted>"),
        ] {
            assert_eq!(scrubber.text(text), wanted);
        }
    }

    #[test]
    fn ordinary_messages_are_kept() {
        let scrubber = Scrubber::new().unwrap();
        for text in [
            r#"secret "orders-s3" not found"#,
            "token-service-0: silent",
            "http://orders-0.orders-peers.shop.svc:2379/health",
            r#"{"url":"https://s3.example:9000","image":"a@sha256:00"}"#,
            "basic authentication is disabled",
        ] {
            assert_eq!(scrubber.text(text), text);
        }
    }

    #[test]
    fn remembered_values_are_removed_unless_they_are_too_short() {
        let mut scrubber = Scrubber::new().unwrap();
        for (name, value) in [
            ("db_pass", "hunter"),
            ("OLD_PASS", r#"hunter"two"#),
            ("LICENSE", "line one of a license\nline two of a license"),
            ("URL", "mysql://app:in-a-url@db/x"),
            ("AUTH", "true"),
            ("MODE", "standby"),
        ] {
            scrubber.remember(name, value);
        }
        let text = r#"hunter, hunter\"two, line two of a license, in-a-url, true, standby"#;
        assert_eq!(scrubber.text(text), "<redacted>, <redacted>, <redacted>, <redacted>, true, standby");
    }
}
