//! The internal error type of a store.

use crate::{Error, LockName, Op, StoreError, StoreErrorKind};

/// Returns the [timeout error](crate::Store::timeout_error) of a store that has yet to complete a connection, and so
/// cannot have executed the request.
#[must_use]
pub fn never_connected(op: Op, name: Option<&LockName>, store: &str) -> Error {
    let mut error = StoreError::new(StoreErrorKind::Unavailable, op, store)
        .with_message("no response while connecting")
        .help("check host and port in the URL, the server, and the network to it");
    error.name = name.cloned();
    error.into()
}

/// Defines a store's internal error type: a `StoreError` without the operation, lock name and store label,
/// which `into_error` adds. The listed fields, with their initial values, follow the common ones.
///
/// This is a macro so that each store owns its type, and can give it constructors and `From` conversions.
#[doc(hidden)]
#[macro_export]
macro_rules! define_failure {
    (
        $(#[$doc:meta])*
        $vis:vis struct $name:ident { $($(#[$field_doc:meta])* $field_vis:vis $field:ident: $type:ty = $initial:expr,)* }
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone)]
        $vis struct $name {
            kind: $crate::StoreErrorKind,
            /// Overrides the code that follows from `kind`.
            code: Option<$crate::Code>,
            message: String,
            help: Option<String>,
            effect: $crate::Effect,
            detail: Option<Box<$crate::ErrorDetail>>,
            source: Option<std::sync::Arc<dyn std::error::Error + Send + Sync>>,
            $($(#[$field_doc])* $field_vis $field: $type,)*
        }

        impl $name {
            /// Creates an error for an operation that had no effect.
            #[must_use]
            $vis fn new(kind: $crate::StoreErrorKind, message: impl Into<String>) -> Self {
                let message = message.into();
                let effect = $crate::Effect::None;
                Self { kind, code: None, message, help: None, effect, detail: None, source: None, $($field: $initial,)* }
            }

            /// Creates the error for a reply that no list knows. The request may have taken effect, because a proxy can
            /// fail after it has passed the request on.
            #[doc(hidden)]
            #[must_use]
            $vis fn unrecognized(message: impl Into<String>) -> Self {
                Self::new($crate::StoreErrorKind::Unexpected, message)
                    .code($crate::Code::UNRECOGNIZED)
                    .help("look this error up in the manual of the server, or of a proxy in front of it")
                    .unknown()
            }

            pub(crate) fn is_unrecognized(&self) -> bool {
                self.code == Some($crate::Code::UNRECOGNIZED)
            }

            /// Notes that an unrecognized reply has refused a login or ended the connection, so that waits outlast it.
            /// Other errors stay as they are.
            #[doc(hidden)]
            #[must_use]
            $vis fn interrupting(self) -> Self {
                if !self.is_unrecognized() {
                    return self;
                }
                let reason = self.message.clone();
                self.detail($crate::ErrorDetail::Connection { reason })
            }

            /// Creates the error for an unreadable marker. Ignoring the marker would run a job that is done
            /// or paused.
            pub(crate) fn unreadable_marker() -> Self {
                let message = "a marker or pause is in a format that this version cannot read";
                Self::new($crate::StoreErrorKind::Protocol, message)
                    .code($crate::Code::NEWER_SCHEMA)
                    .help("a newer Leasehold uses this store: update this program too")
            }

            /// Creates an error with the message and help text of `reason`.
            #[doc(hidden)]
            #[must_use]
            $vis fn explained(kind: $crate::StoreErrorKind, reason: &$crate::UrlError) -> Self {
                Self::new(kind, reason.to_string()).help(reason.help())
            }

            /// Runs `attempt` with the current value of `password`, for which it waits up to half of
            /// `timeout`. The refusal of a password that could not be refreshed counts as an outage.
            #[doc(hidden)]
            $vis async fn log_in<T, F: Future<Output = std::result::Result<T, Self>>>(
                password: Option<&$crate::Secret>,
                timeout: std::time::Duration,
                attempt: impl FnOnce(Option<$crate::Secret>) -> F,
            ) -> std::result::Result<T, Self> {
                use $crate::StoreErrorKind::{Denied, Unavailable};

                let login = match password {
                    Some(secret) => {
                        let login = $crate::store_support::Login::current(secret, timeout / 2).await;
                        Some((login.map_err(|reason| Self::explained(Denied, &reason))?, secret))
                    }
                    None => None,
                };
                let result = attempt(login.as_ref().map(|(login, _)| login.password.clone())).await;
                let Some((login, secret)) = login else { return result };
                match result {
                    Ok(opened) => {
                        login.accepted(secret);
                        Ok(opened)
                    }
                    Err(failure) if failure.kind == Denied => {
                        let Some(reason) = login.refused(secret) else { return Err(failure) };
                        let message = format!("{reason}; with the previous password: {}", failure.message);
                        Err(Self::new(Unavailable, message).help(reason.help()))
                    }
                    Err(failure) => Err(failure),
                }
            }

            /// Sets the error code.
            #[must_use]
            $vis fn code(self, code: $crate::Code) -> Self {
                Self { code: Some(code), ..self }
            }

            /// Sets the help text.
            #[must_use]
            $vis fn help(self, help: impl Into<String>) -> Self {
                Self { help: Some(help.into()), ..self }
            }

            /// Sets the structured information.
            #[must_use]
            $vis fn detail(self, detail: $crate::ErrorDetail) -> Self {
                Self { detail: Some(Box::new(detail)), ..self }
            }

            /// Sets the source error.
            #[must_use]
            $vis fn because(self, source: impl std::error::Error + Send + Sync + 'static) -> Self {
                Self { source: Some(std::sync::Arc::new(source)), ..self }
            }

            /// Marks the outcome as unknown: the operation may have taken effect.
            #[must_use]
            $vis fn unknown(self) -> Self {
                Self { effect: $crate::Effect::Unknown, ..self }
            }

            /// Marks the operation as certain to have had no effect.
            pub(crate) fn not_executed(self) -> Self {
                Self { effect: $crate::Effect::None, ..self }
            }

            /// Returns whether the operation may have taken effect.
            pub(crate) fn is_unknown(&self) -> bool {
                self.effect == $crate::Effect::Unknown
            }

            pub(crate) fn kind(&self) -> $crate::StoreErrorKind {
                self.kind
            }

            /// Returns the error message.
            #[must_use]
            $vis fn message(&self) -> &str {
                &self.message
            }

            /// Converts to the public error type, adding the caller's context.
            #[must_use]
            $vis fn into_error(self, op: $crate::Op, name: Option<&$crate::LockName>, store: &str) -> $crate::Error {
                let mut error = $crate::StoreError::new(self.kind, op, store).with_message(self.message);
                error.code = self.code.unwrap_or(error.code);
                error.name = name.cloned();
                error.effect = self.effect;
                error.help = self.help;
                error.detail = self.detail.map(|detail| *detail);
                error.source = self.source;
                error.into()
            }
        }
    };
}
