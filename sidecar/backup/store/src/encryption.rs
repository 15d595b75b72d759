//! Encrypts whole files in the age format, so that the stock `age` tool opens them.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, BufRead, Read, Write};

use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, IdentityFile};

use crate::name::fingerprint;

/// The first bytes of an encrypted file.
pub const MAGIC: &[u8] = b"age-encryption.org/";

/// Why a key cannot be used, or a file cannot be decrypted. No message quotes a key, which may be a private one.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The recipient with this number, counted from 1, does not parse.
    #[error(
        "recipient {0} of --encrypt-to (encryption.recipients) is not a public key: use the age1… line of `age-keygen -y`"
    )]
    Recipient(usize),
    /// age rejects the recipients together.
    #[error("--encrypt-to (encryption.recipients) mixes post-quantum and other keys: use one kind")]
    Mixed,
    /// The identity file has no key.
    #[error("--identity (identitySecret) has no valid private key: use the file that `age-keygen` wrote")]
    Identity,
    /// The line with this number, counted from 1, is neither a private key nor a comment.
    #[error(
        "line {0} of --identity (identitySecret) is no valid private key: use the file that `age-keygen` wrote, and start comments with #"
    )]
    IdentityLine(usize),
    /// No identity was given.
    #[error("it is encrypted: pass its private key with --identity (identitySecret)")]
    Missing,
    /// No identity matches.
    #[error("it is encrypted to another key: add that private key to --identity (identitySecret)")]
    Wrong,
    /// The header is invalid.
    #[error("its encryption header is damaged")]
    Damaged,
}

/// Public keys. Without any, files are stored in plaintext.
#[derive(Default)]
pub struct Recipients {
    keys: Vec<Box<dyn age::Recipient>>,
    fingerprint: Option<String>,
}

impl Recipients {
    /// Parses X25519 or post-quantum keys. One item may have several, as the lines of a recipients file.
    ///
    /// # Errors
    /// [`KeyError::Recipient`], [`KeyError::Mixed`].
    #[expect(deprecated, reason = "X25519 is what age-keygen writes by default")]
    pub fn parse(keys: &[String]) -> Result<Self, KeyError> {
        let lines = keys.iter().flat_map(|text| text.trim_start_matches('\u{feff}').split(['\r', '\n']));
        let words = lines.flat_map(|line| line.split('#').next().unwrap_or_default().split_whitespace());
        let (mut recipients, mut sorted) = (Self::default(), BTreeSet::new());
        for (number, key) in (1..).zip(words) {
            recipients.keys.push(match key.parse::<age::x25519::Recipient>() {
                Ok(key) => Box::new(key),
                Err(_) => {
                    Box::new(key.parse::<age::pq::Recipient>().map_err(|_| KeyError::Recipient(number))?)
                }
            });
            sorted.insert(key.to_lowercase());
        }
        // An empty variable must not turn encryption off.
        if sorted.is_empty() && !keys.is_empty() {
            return Err(KeyError::Recipient(1));
        }
        recipients.fingerprint = (!sorted.is_empty())
            .then(|| fingerprint(String::from_iter(sorted).as_bytes()).chars().take(8).collect());
        recipients.copy(io::empty(), io::sink()).map_err(|_| KeyError::Mixed)?;
        Ok(recipients)
    }

    /// Whether files are stored in plaintext.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Stands for this set of keys in the name of a base. `None` for plaintext.
    #[must_use]
    pub fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }

    /// Copies a file, and encrypts it if there are recipients.
    ///
    /// # Errors
    /// Those of the reader and the writer.
    pub fn copy(&self, mut from: impl Read, to: impl Write) -> io::Result<()> {
        let mut to = self.writer(to)?;
        io::copy(&mut from, &mut to)?;
        to.finish()?.flush()
    }

    /// Starts a file, which is encrypted if there are recipients.
    ///
    /// # Errors
    /// Those of the writer.
    pub fn writer<W: Write>(&self, to: W) -> io::Result<Writer<W>> {
        if self.is_empty() {
            return Ok(Writer::Plaintext(to));
        }
        let encryptor = Encryptor::with_recipients(self.keys.iter().map(AsRef::as_ref));
        Ok(Writer::Encrypted(encryptor.map_err(|_| io::Error::other(KeyError::Mixed))?.wrap_output(to)?))
    }
}

/// A file that is incomplete until [`Writer::finish`].
pub enum Writer<W> {
    /// Without recipients.
    Plaintext(W),
    /// With recipients.
    Encrypted(StreamWriter<W>),
}

impl<W: Write> Writer<W> {
    /// Writes the last chunk.
    ///
    /// # Errors
    /// Those of the writer.
    pub fn finish(self) -> io::Result<W> {
        match self {
            Self::Plaintext(to) => Ok(to),
            Self::Encrypted(to) => to.finish(),
        }
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plaintext(to) => to.write(bytes),
            Self::Encrypted(to) => to.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plaintext(to) => to.flush(),
            Self::Encrypted(to) => to.flush(),
        }
    }
}

/// Private keys.
#[derive(Default)]
pub struct Identities(Vec<Box<dyn age::Identity + Send + Sync>>);

impl Identities {
    /// Parses the files of `age-keygen`, concatenated.
    ///
    /// # Errors
    /// [`KeyError::Identity`], [`KeyError::IdentityLine`].
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let mut keys = Vec::new();
        for (number, line) in (1..).zip(text.lines().flat_map(|line| line.split('\r'))) {
            let file = IdentityFile::from_buffer(line.trim().as_bytes()).ok();
            keys.extend(
                file.and_then(|file| file.into_identities().ok()).ok_or(KeyError::IdentityLine(number))?,
            );
        }
        if keys.is_empty() { Err(KeyError::Identity) } else { Ok(Self(keys)) }
    }

    /// The plaintext of a file, which need not be encrypted. Reading fails where the ciphertext is damaged.
    ///
    /// # Errors
    /// [`KeyError::Missing`], [`KeyError::Wrong`], [`KeyError::Damaged`].
    pub fn open<'a>(&self, mut file: impl BufRead + 'a) -> Result<Box<dyn Read + 'a>, KeyError> {
        if !file.fill_buf().is_ok_and(|head| head.starts_with(MAGIC)) {
            return Ok(Box::new(file));
        }
        if self.0.is_empty() {
            return Err(KeyError::Missing);
        }
        let keys = self.0.iter().map(|key| -> &dyn age::Identity { &**key });
        match Decryptor::new_buffered(file).and_then(|file| file.decrypt(keys)) {
            Ok(plaintext) => Ok(Box::new(plaintext)),
            Err(DecryptError::NoMatchingKeys) => Err(KeyError::Wrong),
            Err(_) => Err(KeyError::Damaged),
        }
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} recipients", self.keys.len())
    }
}

impl<W> fmt::Debug for Writer<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").finish_non_exhaustive()
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} identities", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "age1h880hvpt7ls0uleu2fsdxgd9m4nw94q8cjsrjq3uqrh9a8u9v3sq79hxhe";
    const OTHER: &str = "age1xtp0xhvck7tf0ufanhyw8v5fracy0ezpvn03jcstuxj9l3n29srqx9s0xp";
    const PRIVATE: &str = "AGE-SECRET-KEY-1C5Q54QV29M903YDTM7DUDHNVK0JG92V6PT8PTRWS93A6LAUSLMRQ7A8KG3";

    #[test]
    fn a_fingerprint_depends_only_on_the_set_of_keys() {
        let of = |keys: &[String]| Recipients::parse(keys).ok().map(|keys| keys.fingerprint);
        let both = of(&[ONE.to_owned(), OTHER.to_owned()]);
        assert_eq!(of(&[format!("# on call\r\n{OTHER}\r\n{ONE}\n")]), both);
        assert_ne!(of(&[ONE.to_owned()]), both);
        assert_eq!((of(&[]), of(&[" ".to_owned()])), (Some(None), None));
    }

    #[test]
    fn a_bad_line_of_a_key_file_is_named() {
        let file = format!("# created\r\n\r\n{PRIVATE}\r\n");
        assert_eq!(Identities::parse(&file).unwrap().0.len(), 1);
        assert!(matches!(Identities::parse(&format!("{file}{ONE}")), Err(KeyError::IdentityLine(4))));
    }
}
