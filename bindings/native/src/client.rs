//! Clients, and their operations that take no lock.

use futures_util::FutureExt as _;
use leasehold::bindings::{
    self, Login, connect_configured, counters, list_short_names, shares_shedlock, shedlock_needs_utc,
};
use leasehold::{Builder, ConfigError, Leasehold, Result, Secret, Token};

use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::meter::{self, Meter};
use crate::worker::{Handle, Worker};
use crate::{call, convert, password};

static CLIENTS: Table<Leasehold> = Table::new();

pub(crate) fn get(client: Handle) -> Result<Leasehold> {
    let closed = || ConfigError::new("the client was closed").help("keep it open while it is in use").into();
    CLIENTS.read(client, Leasehold::clone).ok_or_else(closed)
}

/// Replies with the library's version.
pub fn version(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().text(env!("CARGO_PKG_VERSION")))
}

/// The handle is that of a password source, or 0. The request starts with the runtime's own environment variables, which
/// override those of the process. The result has the store's name, the client's handle, and whether it is strict.
pub fn connect(password_source: Handle, mut request: Request<'_>) -> Result<Reply> {
    let variables = (0..request.number()).map(|_| (request.text(), request.text())).collect();
    let builder = bindings::with_variables(Leasehold::builder(), variables);
    let url = request.optional_text();
    let namespace = request.optional_text();
    let timeout = request.duration();
    let builder = builder.program(request.text());
    let login = Login {
        user: request.optional_text(),
        password: request.optional_text().map(Secret::new),
        trusted: request.optional_text(),
        default_ca_warning: request.optional_text(),
        no_cert_warning: request.optional_text(),
    };
    let builder = bindings::with_login(builder, login);
    let builder = if password_source == 0 { builder } else { password::ask(builder, password_source) };
    let meter = request.flag().then(Meter::new);
    let builder = meter.iter().fold(builder, |builder, meter| builder.observer(meter.clone()));
    let builder = if request.flag() { counters::enable(builder) } else { builder };
    let builder = match request.duration() {
        Some(interval) => builder.circuit_breaker(interval),
        None => builder,
    };
    let builder = request.optional_flag().into_iter().fold(builder, Builder::strict);
    call::start(async move {
        let client = if let Some(url) = url {
            let builder = match namespace {
                Some(namespace) => builder.namespace(namespace),
                None => builder,
            };
            Box::pin(timeout.into_iter().fold(builder, |it, timeout| it.timeout(timeout)).connect(&url))
                .await?
        } else {
            Box::pin(connect_configured(builder, namespace, timeout)).await?
        };
        let reply = Reply::done().text(client.store());
        let is_strict = bindings::mistakes::is_strict(&client);
        let handle = CLIENTS.add(client);
        if let Some(meter) = meter {
            meter.register(handle);
        }
        Ok(reply.number(handle).flag(is_strict))
    })
}

/// Closes the client once its leases and jobs have ended. It does nothing a second time. The result says whether
/// this call has disconnected it.
pub fn close(client: Handle, _: Request<'_>) -> Result<Reply> {
    meter::forget(client);
    let client = CLIENTS.remove(client);
    call::start(async move {
        let Some(client) = client else { return Ok(Reply::done().flag(false)) };
        bindings::close_when_idle(&client).await?;
        Ok(Reply::done().flag(bindings::stopped(&client).now_or_never().is_some()))
    })
}

/// Gives up a client that the binding can no longer use. Its calls and leases keep it open until they end.
pub fn forget(client: Handle, _: Request<'_>) -> Result<Reply> {
    meter::forget(client);
    CLIENTS.remove(client);
    Ok(Reply::done())
}

/// Starts a call that ends with the client's engine.
pub fn stopped(client: Handle, _: Request<'_>) -> Result<Reply> {
    let stopped = bindings::stopped(&get(client)?);
    call::start(async move {
        stopped.await;
        Ok(Reply::done())
    })
}

/// Waits briefly for the releases that are under way, in all clients.
pub fn flush_before_exit(_: Handle, _: Request<'_>) -> Result<Reply> {
    bindings::flush_before_exit();
    Ok(Reply::done())
}

/// Replies with the client's namespace.
pub fn namespace(client: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().text(get(client)?.namespace()))
}

/// Replies whether the client's URL has `layout=shedlock`.
pub fn shares_shedlock_table(client: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().flag(shares_shedlock(&get(client)?)))
}

/// Replies with the option `prefix` of the client's URL, as a list of at most one.
pub fn url_prefix(client: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().list(bindings::url_prefix(&get(client)?), Reply::text))
}

/// Replies whether the store has told, and then its answer.
pub fn shedlock_table_needs_utc(client: Handle, _: Request<'_>) -> Result<Reply> {
    let client = get(client)?;
    call::start(async move {
        let needs_utc = shedlock_needs_utc(&client).await?;
        Ok(Reply::done().flag(needs_utc.is_some()).flag(needs_utc.unwrap_or_default()))
    })
}

/// Starts a call that reads the holders, waiters and cooldown of a lock.
pub fn inspect(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = get(client)?;
    let name = request.text();
    call::start(async move { Ok(convert::snapshot(Reply::done(), &client.inspect(name).await?)) })
}

/// Starts a call that lists the locks in use.
pub fn list(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = get(client)?;
    let prefix = request.text();
    call::start(async move {
        Ok(Reply::done().list(list_short_names(&client, &prefix).await?, |reply, name| reply.text(&name)))
    })
}

/// Starts a call that empties the store `memory:`.
pub fn reset(client: Handle, _: Request<'_>) -> Result<Reply> {
    let client = get(client)?;
    call::start(async move { client.reset().await.map(|()| Reply::done()) })
}

/// Replies with all counters. They have no series unless the client is open.
pub fn read_counters(client: Handle, _: Request<'_>) -> Result<Reply> {
    let client = CLIENTS.read(client, Leasehold::clone);
    Ok(Reply::done().list(counters::read(client.as_ref()), convert::counter))
}

/// Starts a call that ends the lease with this token, and says whether there was one.
pub fn break_lease(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = get(client)?;
    let name = request.text();
    let token = Token::new(request.number().cast_unsigned());
    let Some(token) = token else { return Err(ConfigError::new("a token is never 0").into()) };
    let opens_now = request.flag();
    call::start(async move {
        let holder = if opens_now {
            client.break_lease_now(name, token).await?
        } else {
            client.break_lease(name, token).await?
        };
        Ok(Reply::done().flag(holder.is_some()))
    })
}

/// Gives up a worker's clients. Their leases keep them open until they end.
pub(crate) fn end_worker(worker: &Worker) {
    for (client, _) in CLIENTS.remove_all(worker) {
        meter::forget(client);
    }
}
