//! The one place that prints: tables, JSON and plain lines for commands, over any writer.

use std::io::{self, BufWriter, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use outrigger_text::{error_chain, printable, table_with_gap};
use serde::Serialize;
use serde_json::{Value, json};

/// How a command answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// For people.
    #[default]
    Table,
    /// For programs: one document, or one a line for a stream or a log.
    Json,
}

/// Where a command's answer goes.
pub struct Output {
    /// Flushed by every method. Standard output alone would make a system call for each line.
    writer: BufWriter<Box<dyn Write + Send>>,
    format: Format,
}

impl std::fmt::Debug for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Output").field("format", &self.format).finish_non_exhaustive()
    }
}

impl Output {
    /// Prints to standard output.
    #[must_use]
    pub fn stdout(format: Format) -> Self {
        Self::to(Box::new(io::stdout()), format)
    }

    /// Prints to any writer.
    #[must_use]
    pub fn to(writer: Box<dyn Write + Send>, format: Format) -> Self {
        Self { writer: BufWriter::with_capacity(64 << 10, writer), format }
    }

    /// The format of the answer.
    #[must_use]
    pub fn format(&self) -> Format {
        self.format
    }

    /// Prints one line, with control characters escaped.
    ///
    /// # Errors
    /// When the writer fails.
    pub fn line(&mut self, text: &str) -> io::Result<()> {
        self.bytes([printable(text).as_bytes()])
    }

    /// Prints each item unescaped, followed by a newline.
    ///
    /// # Errors
    /// When the writer fails.
    pub fn bytes(&mut self, items: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<()> {
        for item in items {
            self.writer.write_all(item.as_ref())?;
            self.writer.write_all(b"\n")?;
        }
        self.writer.flush()
    }

    /// Prints one indented JSON document.
    ///
    /// # Errors
    /// When the writer fails.
    pub fn json(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer_pretty(&mut self.writer, value)?;
        self.line("")
    }

    /// Prints one JSON document on a line of its own, for answers that have no end.
    ///
    /// # Errors
    /// When the writer fails.
    pub fn json_line(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.writer, value)?;
        self.line("")
    }

    /// Prints a table whose columns are as wide as their widest cell, with two spaces between them.
    ///
    /// # Errors
    /// When the writer fails.
    pub fn table(&mut self, header: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
        table_with_gap(header, rows, 2).lines().try_for_each(|line| self.line(line))
    }
}

/// Prints an error and its chain of causes to standard error.
pub fn complain(error: &dyn std::error::Error) {
    // A failed write to standard error cannot be reported anywhere.
    let lines = error_chain(error).split('\n').map(printable).collect::<Vec<_>>().join("\n");
    drop(writeln!(io::stderr(), "error: {lines}"));
}

/// Prints to standard error what belongs to no answer.
pub fn note(text: &str) {
    // A failed write to standard error cannot be reported anywhere.
    drop(writeln!(io::stderr(), "{}", printable(text)));
}

/// Adds the field `name` if the bytes are UTF-8, else `name_base64`, so that readers never guess the encoding.
pub fn insert_bytes(fields: &mut serde_json::Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => fields.insert(name.to_owned(), json!(text)),
        Err(_) => fields.insert(format!("{name}_base64"), json!(BASE64_STANDARD.encode(bytes))),
    };
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// A writer whose bytes a test can read.
    #[derive(Clone, Debug, Default)]
    pub(crate) struct Captured(Arc<Mutex<Vec<u8>>>);

    impl Captured {
        pub(crate) fn output(&self, format: Format) -> Output {
            Output::to(Box::new(self.clone()), format)
        }

        pub(crate) fn text(&self) -> String {
            String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
        }
    }

    impl Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn what_others_named_moves_no_cursor() {
        let seen = Captured::default();
        let mut output = seen.output(Format::Table);
        output
            .table(&["NAME"], &[vec!["a\u{1b}[2J\nb\u{202e}".to_owned()], vec!["größe".to_owned()]])
            .unwrap();
        assert_eq!(seen.text(), "NAME\na\\u{1b}[2J\\nb\\u{202e}\ngröße\n");
    }

    #[test]
    fn a_table_is_as_wide_as_its_cells_and_has_no_trailing_spaces() {
        let captured = Captured::default();
        let rows = [vec!["orders-10".to_owned(), "leader".to_owned()], vec!["ö".to_owned(), String::new()]];
        captured.output(Format::Table).table(&["NAME", "ROLE"], &rows).unwrap();
        assert_eq!(captured.text(), "NAME       ROLE\norders-10  leader\nö\n");
    }

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Layer(&'static str, #[source] Option<Box<Layer>>);

    #[test]
    fn a_chain_of_causes_is_one_line_that_repeats_nothing() {
        let refused = Layer("connection refused", None);
        let again = Layer("tcp connect error", Some(Box::new(refused)));
        let connect = Layer("tcp connect error", Some(Box::new(again)));
        let top = Layer("nobody answers", Some(Box::new(connect)));
        assert_eq!(error_chain(&top), "nobody answers: tcp connect error: connection refused");
    }

    #[test]
    fn base64_agrees_with_the_standards_vectors() {
        // RFC 4648 §10.
        for (bytes, text) in [
            ("", ""),
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("foob", "Zm9vYg=="),
            ("fooba", "Zm9vYmE="),
            ("foobar", "Zm9vYmFy"),
        ] {
            assert_eq!(BASE64_STANDARD.encode(bytes.as_bytes()), text);
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_told_as_base64() {
        let mut fields = serde_json::Map::new();
        insert_bytes(&mut fields, "key", b"plain");
        insert_bytes(&mut fields, "value", &[0xff, 0xfe]);
        assert_eq!(Value::Object(fields), json!({ "key": "plain", "value_base64": "//4=" }));
    }
}
