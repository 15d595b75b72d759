//! The error for a local file, and text in the encodings that kubectl accepts.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// A file or a directory cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("{path:?} could not be {done}")]
pub struct PathError {
    path: PathBuf,
    done: &'static str,
    /// The system's error.
    pub source: io::Error,
}

impl PathError {
    /// A function for `map_err`. `done` is what was attempted, as a past participle.
    pub fn of(path: &Path, done: &'static str) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self { path: path.to_owned(), done, source }
    }
}

/// Reads UTF-8 with or without a byte order mark, or UTF-16 with one, as Windows editors and PowerShell write it.
///
/// # Errors
/// The reader fails, or the text is in another encoding.
pub fn read_text(mut reader: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes)?;
    // A byte order mark overrides the encoding, and is removed.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        let problem = "it is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_gives_the_same_text() {
        let text = "name: é🚣\r\n";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(read_text(bytes).unwrap(), text);
        }
    }

    #[test]
    fn other_encodings_and_truncated_text_are_rejected() {
        for bytes in [&b"caf\xe9"[..], b"\xff\xfea\0b", b"\xff\xfe\x3d\xd8"] {
            assert!(read_text(bytes).unwrap_err().to_string().ends_with("save it as UTF-8"));
        }
    }
}
