//! RESP2 requests and replies.
//!
//! Source: <https://redis.io/docs/latest/develop/reference/protocol-spec/>.

/// A reply or a pushed message.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// A null reply.
    Nil,
    /// A simple string.
    Status(String),
    /// An error. Its first word is the error kind.
    Error(String),
    /// An integer.
    Number(i64),
    /// A bulk string.
    Bulk(Vec<u8>),
    /// An array.
    Array(Vec<Reply>),
}

impl Reply {
    pub(super) fn ok() -> Self {
        Self::Status("OK".into())
    }

    pub(super) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Bulk(text.as_ref().to_vec())
    }

    pub(super) fn write(&self, to: &mut Vec<u8>) {
        let mut line = |mark: char, text: &str| to.extend(format!("{mark}{text}\r\n").bytes());
        match self {
            Self::Nil => line('$', "-1"),
            Self::Status(text) => line('+', text),
            Self::Error(text) => line('-', text),
            Self::Number(number) => line(':', &number.to_string()),
            Self::Bulk(text) => {
                line('$', &text.len().to_string());
                to.extend(text);
                to.extend(b"\r\n");
            }
            Self::Array(replies) => {
                line('*', &replies.len().to_string());
                replies.iter().for_each(|reply| reply.write(to));
            }
        }
    }
}

/// Removes and returns the first request in the buffer, if it is complete.
///
/// # Errors
///
/// Returns an error if the input is not an array of bulk strings.
pub(super) fn take_request(read: &mut Vec<u8>) -> Result<Option<Vec<Vec<u8>>>, &'static str> {
    let mut rest = read.as_slice();
    let Some(count) = number(&mut rest, b'*')? else { return Ok(None) };
    let mut args = Vec::new();
    for _ in 0..count {
        let Some(length) = number(&mut rest, b'$')? else { return Ok(None) };
        let Some((arg, after)) = rest.split_at_checked(length) else { return Ok(None) };
        let Some(after) = after.get(2..) else { return Ok(None) };
        args.push(arg.to_vec());
        rest = after;
    }
    let taken = read.len() - rest.len();
    read.drain(..taken);
    Ok(Some(args))
}

fn number(rest: &mut &[u8], mark: u8) -> Result<Option<usize>, &'static str> {
    let Some(end) = rest.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let (line, after) = rest.split_at(end + 1);
    *rest = after;
    let digits = line.strip_prefix(&[mark]).and_then(|line| line.strip_suffix(b"\r\n"));
    let number =
        digits.and_then(|digits| std::str::from_utf8(digits).ok()).and_then(|text| text.parse().ok());
    number.map(Some).ok_or("invalid request")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_parsed_once_complete() {
        let whole = b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n*1\r\n$4\r\nPING\r\n";
        let mut read = Vec::new();
        let mut taken = Vec::new();
        for byte in whole {
            read.push(*byte);
            taken.extend(take_request(&mut read).unwrap());
        }
        assert_eq!(taken, [vec![b"GET".to_vec(), b"\r\n".to_vec()], vec![b"PING".to_vec()]]);
        assert!(read.is_empty());
        assert!(take_request(&mut b"GET a\r\n".to_vec()).is_err());
    }
}
