//! Encrypts whole files in the age format, so that the stock `age` tool opens them.

use std::fmt;
use std::io::{self, BufRead, Read, Write};

use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, IdentityFile};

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
    /// The identity file does not parse, or is empty.
    #[error("--identity (identitySecret) has no valid private key: use the file that `age-keygen` wrote")]
    Identity,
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
pub struct Recipients(Vec<Box<dyn age::Recipient>>);

impl Recipients {
    /// Parses X25519 or post-quantum keys.
    ///
    /// # Errors
    /// [`KeyError::Recipient`], [`KeyError::Mixed`].
    #[expect(deprecated, reason = "X25519 is what age-keygen writes by default")]
    pub fn parse(keys: &[String]) -> Result<Self, KeyError> {
        let mut recipients = Self::default();
        for (number, key) in (1..).zip(keys) {
            recipients.0.push(match key.trim().parse::<age::x25519::Recipient>() {
                Ok(key) => Box::new(key),
                Err(_) => Box::new(
                    key.trim().parse::<age::pq::Recipient>().map_err(|_| KeyError::Recipient(number))?,
                ),
            });
        }
        recipients.copy(io::empty(), io::sink()).map_err(|_| KeyError::Mixed)?;
        Ok(recipients)
    }

    /// Whether files are stored in plaintext.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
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
        let encryptor = Encryptor::with_recipients(self.0.iter().map(AsRef::as_ref));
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
    /// [`KeyError::Identity`].
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let lines: Vec<&str> = text.split(['\r', '\n']).map(str::trim).collect();
        let file = IdentityFile::from_buffer(lines.join("\n").as_bytes()).ok();
        let keys = file.and_then(|file| file.into_identities().ok());
        keys.filter(|keys| !keys.is_empty()).map(Self).ok_or(KeyError::Identity)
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
        write!(f, "{} recipients", self.0.len())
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
