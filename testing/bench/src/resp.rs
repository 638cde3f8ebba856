//! Decodes recorded Redis commands.
//! See <https://redis.io/docs/latest/develop/reference/protocol-spec/>.

/// Returns the line that starts at `at`, and the offset of the next line.
fn line(bytes: &[u8], at: usize) -> Option<(&[u8], usize)> {
    let end = at + bytes.get(at..)?.iter().position(|byte| *byte == b'\r')?;
    (end + 1 < bytes.len()).then(|| (&bytes[at..end], end + 2))
}

fn number(digits: &[u8]) -> Option<i64> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Decodes a byte stream into commands and their arguments.
pub(crate) fn commands(mut bytes: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let mut commands = Vec::new();
    while let Some((command, rest)) = command(bytes) {
        commands.push(command);
        bytes = rest;
    }
    commands
}

fn command(bytes: &[u8]) -> Option<(Vec<Vec<u8>>, &[u8])> {
    let (head, mut at) = line(bytes, 0)?;
    let mut args = Vec::new();
    for _ in 0..number(head.strip_prefix(b"*")?)? {
        let (length, next) = line(bytes, at)?;
        let end = next + usize::try_from(number(length.strip_prefix(b"$")?)?).ok()?;
        args.push(bytes.get(next..end)?.to_vec());
        at = end + 2;
    }
    Some((args, bytes.get(at..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_commands() {
        let args = [b"SET".to_vec(), b"a\r\nb".to_vec(), Vec::new()];
        let bytes = b"*3\r\n$3\r\nSET\r\n$4\r\na\r\nb\r\n$0\r\n\r\n*1\r\n$3\r\nSET\r\n";
        assert_eq!(commands(bytes), [args.to_vec(), args[..1].to_vec()]);
    }
}
