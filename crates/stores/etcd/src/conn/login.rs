//! Logs in to the cluster. A login costs the server a bcrypt hash, so concurrent requests share one, and it goes on when
//! they time out.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::Secret;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::Patience;
use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use super::client::until_silent;
use super::proto::AuthenticateRequest;
use super::proto::auth_client::AuthClient;
use super::{Leaderless, is_response};
use crate::error::{Failure, Result};

/// How long a login may take, unless the timeout of a request is longer.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) type Token = MetadataValue<Ascii>;

/// Its sender exists while the login is in progress.
type Pending = watch::Receiver<Option<Result<Token>>>;

pub(super) struct Login {
    user: String,
    password: Secret,
    patience: Arc<Patience>,
    token: watch::Sender<Option<Token>>,
    /// By address, so that a member that hangs does not hold up the login to another.
    pending: Mutex<HashMap<String, Pending>>,
}

impl Login {
    pub(super) fn new(user: String, password: Secret, patience: Arc<Patience>) -> Self {
        Self { user, password, patience, token: watch::Sender::new(None), pending: Mutex::default() }
    }

    /// Returns the current token, or logs in to this member. A login to another member may finish first.
    pub(super) async fn token(
        &self,
        channel: &Channel,
        address: &str,
        leaderless: Leaderless,
    ) -> Result<Token> {
        let mut pending = {
            // The token stays locked, so that a login cannot end between the two checks.
            let token = self.token.borrow();
            let mut all = self.pending.lock().ignore_poison();
            if let Some(token) = &*token {
                return Ok(token.clone());
            }
            all.retain(|_, pending| pending.has_changed().is_ok() && pending.borrow().is_none());
            all.entry(address.to_owned()).or_insert_with(|| self.start(channel, address, leaderless)).clone()
        };
        let mut tokens = self.token.subscribe();
        let result = tokio::select! {
            result = pending.wait_for(Option::is_some) => result.ok().and_then(|result| result.clone()),
            token = tokens.wait_for(Option::is_some) => token.ok().and_then(|token| token.clone()).map(Ok),
        };
        result.unwrap_or_else(|| Err(Failure::timed_out(address)))
    }

    /// Discards a token that the cluster does not accept, unless it has been replaced.
    pub(super) fn discard(&self, refused: &Token) {
        self.token.send_if_modified(|token| token.take_if(|token| refused == token).is_some());
    }

    /// Ends the logins that no request waits for.
    pub(super) fn close(&self) {
        self.pending.lock().ignore_poison().clear();
    }

    fn start(&self, channel: &Channel, address: &str, leaderless: Leaderless) -> Pending {
        let (sender, receiver) = watch::channel(None);
        let token = self.token.clone();
        let timeout = self.patience.timeout();
        let login = log_in(
            channel.clone(),
            address.to_owned(),
            self.user.clone(),
            self.password.clone(),
            self.patience.clone(),
            leaderless,
        );
        // A slow login goes on, but one on a dead connection must not hold up the login on the next.
        let silent = until_silent(channel.clone(), timeout / 2, self.patience.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = Box::pin(silent) => {}
                () = sender.closed() => {}
                () = tokio::time::sleep(timeout.max(LOGIN_TIMEOUT)) => {}
                result = Box::pin(login) => {
                    if let Ok(new) = &result {
                        token.send_replace(Some(new.clone()));
                    }
                    sender.send_replace(Some(result));
                }
            }
        });
        receiver
    }
}

async fn log_in(
    channel: Channel,
    address: String,
    name: String,
    password: Secret,
    patience: Arc<Patience>,
    leaderless: Leaderless,
) -> Result<Token> {
    let timeout = patience.timeout();
    let authenticate = |password: Option<Secret>| async move {
        let password = password.as_ref().map_or("", Secret::expose).to_owned();
        let mut request = tonic::Request::new(AuthenticateRequest { name, password });
        leaderless.apply(request.metadata_mut());
        let sent = Patience::now();
        let response = AuthClient::new(channel).authenticate(request).await;
        if is_response(&response) {
            patience.record(sent.elapsed());
        }
        response.map_err(|status| Failure::from_status(&status, &address))
    };
    let response = Failure::log_in(Some(&password), timeout, authenticate).await?.into_inner();
    let mut token: Token = response
        .token
        .parse()
        .map_err(|_| Failure::malformed("the authentication token is not valid text"))?;
    token.set_sensitive(true);
    Ok(token)
}
