//! Encrypts the objects that hold data, in the format of [age](https://age-encryption.org/v1).
//!
//! age's errors are not shown, because their texts come from translation files.

use std::io::{Read, Write as _};
use std::sync::Arc;

use age::stream::StreamReader;
use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};

use crate::error::{Reason, Result};

pub(crate) const MAGIC: &[u8] = b"age-encryption.org/";

/// The length of a classic public key. A post-quantum one has 2,000 characters.
const NAME_CHARS: usize = 62;

struct Key {
    secret: Box<dyn Identity + Send + Sync>,
    public: Box<dyn Recipient + Send + Sync>,
    /// The start of the public key.
    name: String,
}

impl Key {
    fn new(
        public: impl Recipient + Send + Sync + ToString + 'static,
        secret: impl Identity + Send + Sync + 'static,
    ) -> Self {
        let name = format!("{:.NAME_CHARS$}", public.to_string());
        Self { secret: Box::new(secret), public: Box::new(public), name }
    }

    fn parse(line: &str) -> Option<Self> {
        let classic = line.parse().map(|key: x25519::Identity| Self::new(key.to_public(), key));
        classic
            .ok()
            .or_else(|| line.parse().map(|key: pq::Identity| Self::new(key.to_public(), key)).ok())
    }
}

/// Without any key, nothing is encrypted.
#[derive(Clone, Default)]
pub(crate) struct Keys(Arc<[Key]>);

impl Keys {
    /// Reads an identity file, as `age-keygen` writes it.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let invalid = |why: String| {
            Reason::InvalidSettings
                .error(format!("age.key of encryptionSecret {why}; use the output of age-keygen"))
        };
        let mut keys = Vec::new();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate()
        {
            if !line.is_empty() && !line.starts_with('#') {
                let why = format!("has no AGE-SECRET-KEY in line {}", index + 1);
                keys.push(Key::parse(line).ok_or_else(|| invalid(why))?);
            }
        }
        if keys.is_empty() { Err(invalid("has no key".to_owned())) } else { Ok(Self(keys.into())) }
    }

    /// The public key for which new objects are encrypted.
    pub(crate) fn current(&self) -> Option<String> {
        self.0.first().map(|key| key.name.clone())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|key| key.name == name)
    }

    pub(crate) fn encrypt(&self, bytes: Vec<u8>) -> Result<Vec<u8>> {
        let Some(key) = self.0.first() else { return Ok(bytes) };
        let encrypt = || {
            let encryptor = Encryptor::with_recipients([&*key.public as _].into_iter()).ok()?;
            let mut file = encryptor.wrap_output(Vec::with_capacity(bytes.len() + 4096)).ok()?;
            file.write_all(&bytes).and_then(|()| file.finish()).ok()
        };
        encrypt().ok_or_else(|| Reason::InvalidSettings.error("failed to encrypt an object"))
    }

    /// An object from before encryption was turned on is returned as it is. `None` if corrupt.
    pub(crate) fn decrypt(&self, name: &str, object: Vec<u8>) -> Result<Option<Vec<u8>>> {
        if !object.starts_with(MAGIC) {
            return Ok(Some(object));
        }
        let mut bytes = Vec::with_capacity(object.len());
        let is_whole = self
            .open(name, object.as_slice())?
            .is_some_and(|mut file| file.read_to_end(&mut bytes).is_ok());
        Ok(is_whole.then_some(bytes))
    }

    /// Decrypts an age file while it is read. `None` if its header is corrupt.
    pub(crate) fn open<R: Read>(&self, name: &str, file: R) -> Result<Option<StreamReader<R>>> {
        let keys = self.0.iter().map(|key| &*key.secret as _);
        match Decryptor::new(file).and_then(|file| file.decrypt(keys)) {
            Err(DecryptError::NoMatchingKeys) => Reason::AccessDenied.fail(format!(
                "{name} is encrypted, and its key is missing; add it to age.key of \
                 encryptionSecret, or to the file of --key-file"
            )),
            result => Ok(result.ok()),
        }
    }
}
