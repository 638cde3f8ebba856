//! Properties of everything that is read from a server's connection.

use std::fmt::Debug;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::sync::{mpsc, watch};

use crate::conn::protocol::digest::{Answer, URI, directive};
use crate::conn::protocol::link::{Ticket, accept_session};
use crate::conn::protocol::traffic::Traffic;
use crate::conn::protocol::{Client, CreateMode, SessionOptions, SessionState};

/// Treats the input as a handshake, as a SASL challenge, and as the responses and events of a connection. There, the
/// first byte selects the first request, and the second a size of fragments. Checks that fragments change nothing, and
/// that no length field makes a result much larger than its message.
pub fn wire(input: &[u8]) {
    handshake(input);
    challenge(input);
    let [first, size, stream @ ..] = input else { return };
    let whole = converse(*first, [stream]);
    assert_eq!(converse(*first, stream.chunks(usize::from(*size) + 1)), whole);
    assert!(whole.concat().len() <= 32 * stream.len() + 1024, "{whole:?}");
}

fn handshake(response: &[u8]) {
    for id in [0, 7] {
        let mut ticket = Ticket::new(SessionOptions::default().timeout);
        ticket.id = id;
        let accepted = accept_session(response, &mut ticket).is_ok();
        assert!(if accepted && id == 0 { ticket.id != 0 } else { ticket.id == id }, "{}", ticket.id);
        assert!(!ticket.max_silence().is_zero());
    }
}

/// A challenge must not add directives to the answer, and must not pass as the server's proof.
fn challenge(challenge: &[u8]) {
    let Ok(answer) = Answer::new(challenge, "user", "password", URI, "random") else { return };
    let sent = |name| directive(answer.message.as_bytes(), name);
    assert_eq!(sent("nonce"), directive(challenge, "nonce"));
    assert_eq!(sent("realm").unwrap_or_default(), directive(challenge, "realm").unwrap_or_default());
    assert_eq!([sent("cnonce"), sent("digest-uri")], ["random", URI].map(|value| Some(value.to_owned())));
    assert!(answer.verify(challenge).is_err());
}

/// Sends one request of each kind, and receives the fragments. Describes each result, and the connection's state.
fn converse<'a>(first: u8, fragments: impl IntoIterator<Item = &'a [u8]>) -> Vec<String> {
    const KINDS: usize = 9;
    let (sender, mut commands) = mpsc::unbounded_channel();
    let state = watch::Sender::new(SessionState::Connected);
    let client = Client::new(&Ticket::new(SessionOptions::default().timeout), sender, state.subscribe());
    let responses: Vec<_> =
        (0..KINDS).map(|at| request(&client, (at + usize::from(first)) % KINDS)).collect();
    let mut traffic = Traffic::default();
    let mut input = Vec::new();
    let mut zxid = 0;
    std::iter::from_fn(|| commands.try_recv().ok()).for_each(|command| traffic.accept(command));
    let end = fragments.into_iter().try_for_each(|fragment| {
        input.extend(fragment);
        traffic.consume(&mut input, &mut zxid)
    });
    assert!(zxid >= 0);
    let results = responses.into_iter().map(|response| response.now_or_never().unwrap_or_default());
    results.chain([format!("{end:?} {zxid}")]).collect()
}

fn request(client: &Client, kind: usize) -> LocalBoxFuture<'static, String> {
    fn described(response: impl Future<Output: Debug> + 'static) -> LocalBoxFuture<'static, String> {
        response.map(|result| format!("{result:?}")).boxed_local()
    }
    fn watched<T: Debug + 'static>(
        response: impl Future<Output = Result<(T, super::Watcher), super::Error>> + 'static,
    ) -> LocalBoxFuture<'static, String> {
        described(
            response.map(|result| result.map(|(found, watcher)| (found, watcher.changed().now_or_never()))),
        )
    }
    match kind {
        0 => watched(client.check_and_watch_stat("/a")),
        1 => watched(client.list_and_watch_children("/a")),
        2 => described(client.get_data("/a")),
        3 => described(client.get_acl("/a")),
        4 => described(client.create("/a/", b"", &CreateMode::EphemeralSequential.with_acls(&[]))),
        5 => described(client.new_multi_writer().commit()),
        6 => described(client.new_multi_reader().commit()),
        7 => described(client.set_data("/a", b"", None)),
        _ => described(client.delete("/a", None)),
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus;

    #[test]
    fn any_bytes_parse_or_are_rejected() {
        corpus::check("wire", super::wire);
    }
}
