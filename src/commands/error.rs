//! The error replies of commands. If Redis has the same error, the text is that of Redis.

use quorate_store::{Value, WrongType};
pub(crate) use quorate_wire::resp::errors::DISCARDED;
use quorate_wire::resp::errors::ErrorKind;

/// The text of an error reply: a code, a space, and a sentence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandError(pub Box<str>);

impl CommandError {
    /// An error with the code `ERR`.
    pub fn new(text: &str) -> CommandError {
        CommandError(format!("ERR {text}").into())
    }

    /// The kind of the error, if it has one.
    pub fn kind(&self) -> Option<ErrorKind> {
        ErrorKind::of(&*self.0)
    }

    /// Options that do not exist or exclude each other.
    pub fn syntax() -> CommandError {
        CommandError::from(ErrorKind::Syntax)
    }

    /// A key that must exist.
    pub fn no_such_key() -> CommandError {
        CommandError::from(ErrorKind::NoSuchKey)
    }

    /// Whether the command can succeed later with the same arguments, because only a key or a consumer group
    /// was missing.
    pub fn is_about_missing_key(&self) -> bool {
        matches!(self.kind(), Some(ErrorKind::NoSuchKey | ErrorKind::NoGroup | ErrorKind::NoStream))
    }

    /// An argument or a value that is not a 64-bit integer.
    pub fn not_an_integer() -> CommandError {
        CommandError::new("value is not an integer or out of range")
    }

    /// AUTH with a wrong password, or for a user that does not exist or is disabled.
    pub fn wrong_password() -> CommandError {
        CommandError("WRONGPASS invalid username-password pair or user is disabled.".into())
    }

    /// A value above the size limit.
    pub fn value_too_long() -> CommandError {
        CommandError::new("string exceeds maximum allowed size (proto-max-bulk-len)")
    }

    /// A reply above the size limit.
    pub fn reply_too_long() -> CommandError {
        CommandError::from(ErrorKind::ReplyTooLong)
    }

    /// More keys than a command may have.
    pub fn too_many_keys() -> CommandError {
        CommandError::from(ErrorKind::TooManyKeys)
    }

    /// XGROUP for a key that does not exist.
    pub fn no_stream() -> CommandError {
        let advice = "Note that for CREATE you may want to use the MKSTREAM option to create an empty stream \
                      automatically.";
        CommandError(format!("{} {advice}", ErrorKind::NoStream.text()).into())
    }

    /// Arguments that do not fit a subcommand. `container` is a name such as `ACL`.
    pub(crate) fn subcommand_syntax(container: &str, subcommand: &[u8]) -> CommandError {
        let subcommand = quote(subcommand);
        CommandError::new(&format!(
            "unknown subcommand or wrong number of arguments for '{subcommand}'. Try {container} HELP."
        ))
    }

    /// Too few or too many arguments.
    pub fn wrong_arity(name: &str) -> CommandError {
        CommandError(format!("{} for '{name}' command", ErrorKind::WrongArity.text()).into())
    }
}

/// The start of an argument, on one line, for the text of an error.
pub(crate) fn quote(word: &[u8]) -> String {
    const BYTES_MAX: usize = 128;
    let length = word.iter().take(BYTES_MAX).take_while(|byte| **byte != 0).count();
    String::from_utf8_lossy(&word[..length]).replace(['\r', '\n'], " ")
}

impl From<CommandError> for Value {
    fn from(error: CommandError) -> Value {
        Value::Error(error.0)
    }
}

impl From<ErrorKind> for CommandError {
    fn from(kind: ErrorKind) -> CommandError {
        CommandError(kind.text().into())
    }
}

impl From<WrongType> for CommandError {
    fn from(_: WrongType) -> CommandError {
        CommandError("WRONGTYPE Operation against a key holding the wrong kind of value".into())
    }
}
