//! The client's side of SASL DIGEST-MD5 (RFC 2831), for authentication only.

use crate::error::Error;

/// The service and host that every ZooKeeper server expects.
pub(super) const URI: &str = "zookeeper/zk-sasl-md5";

/// The answer to a server's challenge.
pub(super) struct Answer {
    pub(super) message: String,
    /// The value with which the server proves that it knows the password too.
    proof: String,
}

impl Answer {
    pub(super) fn new(
        challenge: &[u8],
        user: &str,
        password: &str,
        uri: &str,
        cnonce: &str,
    ) -> Result<Self, Error> {
        let nonce = directive(challenge, "nonce").ok_or(Error::Malformed)?;
        let realm = directive(challenge, "realm").unwrap_or_default();
        // A server that insists on signing or encryption cannot be served.
        if directive(challenge, "qop").is_some_and(|all| all.split(',').all(|qop| qop.trim() != "auth")) {
            return Err(Error::AuthFailed);
        }
        let secret = md5::compute([user, &realm, password].map(hashed_form).join(&b':'));
        let key = md5::compute([&secret.0[..], format!(":{nonce}:{cnonce}").as_bytes()].concat());
        let sign = |method: &str| {
            let target = md5::compute(format!("{method}:{uri}"));
            format!("{:x}", md5::compute(format!("{key:x}:{nonce}:00000001:{cnonce}:auth:{target:x}")))
        };
        let mut message = format!("charset=utf-8,nc=00000001,qop=auth,response={}", sign("AUTHENTICATE"));
        let quoted = [
            ("username", user),
            ("realm", &realm),
            ("nonce", &nonce),
            ("cnonce", cnonce),
            ("digest-uri", uri),
        ];
        for (name, value) in quoted {
            message += &format!(",{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""));
        }
        Ok(Self { message, proof: sign("") })
    }

    /// Checks the server's last message.
    pub(super) fn verify(&self, reply: &[u8]) -> Result<(), Error> {
        directive(reply, "rspauth").filter(|proof| *proof == self.proof).map(drop).ok_or(Error::AuthFailed)
    }
}

/// Returns text as Latin-1 if it fits, and otherwise as UTF-8 (section 2.1.2.1 of the RFC).
fn hashed_form(text: &str) -> Vec<u8> {
    text.chars().map(u8::try_from).collect::<Result<_, _>>().unwrap_or_else(|_| text.into())
}

/// Returns the first value of `name` in a list such as `a=1,b="2,3"`.
pub(super) fn directive(list: &[u8], name: &str) -> Option<String> {
    let mut chars = str::from_utf8(list).ok()?.chars().peekable();
    while chars.peek().is_some() {
        let key: String = chars.by_ref().take_while(|char| *char != '=').collect();
        let mut value = String::new();
        let mut quoted = false;
        while let Some(char) = chars.next() {
            match char {
                '"' => quoted = !quoted,
                '\\' if quoted => value.push(chars.next()?),
                ',' if !quoted => break,
                _ => value.push(char),
            }
        }
        if key.trim().eq_ignore_ascii_case(name) {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_example_of_the_rfc() {
        let challenge =
            br#"realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",qop="auth",algorithm=md5-sess"#;
        let answer =
            Answer::new(challenge, "chris", "secret", "imap/elwood.innosoft.com", "OA6MHXh6VqTrRk").unwrap();
        assert_eq!(
            directive(answer.message.as_bytes(), "response").unwrap(),
            "d388dad90d4bbd760a152321f2143af7"
        );
        assert_eq!(answer.verify(b"rspauth=ea40f60335c427b5527b84dbabcdfffd"), Ok(()));
        assert_eq!(answer.verify(b"rspauth=00000000000000000000000000000000"), Err(Error::AuthFailed));
    }

    #[test]
    fn user_names_are_quoted() {
        let user = r#"a",nonce=\b"#;
        let message = Answer::new(b"nonce=n", user, "", URI, "c").unwrap().message;
        assert_eq!(directive(message.as_bytes(), "username").unwrap(), user);
        assert_eq!(directive(message.as_bytes(), "nonce").unwrap(), "n");
    }
}
