//! Macros that generate blocking wrappers for the async types.

/// Generates methods that delegate to the wrapped async type. Each entry starts with a keyword:
///
/// | Keyword | Takes | Returns |
/// |---|---|---|
/// | `option` | `self` | the handle with the option set |
/// | `getter`, `delegate` | `&self` | the inner result; `getter` adds `#[must_use]` |
/// | `wrap` | `&self` | the inner result, converted to its blocking type; a doc comment may precede it |
/// | `block`, `block_mut`, `block_owned` | `&self`, `&mut self`, `self` | the future's output, blocking this thread |
/// | `block_wrap` | `&self` | the acquired value as its blocking type, blocking this thread |
/// | `block_wrap_optional` | `&self` | the same in an `Option` |
/// | `run .. by ..` | `&self` and a closure | the closure's result, run after the acquire method named by `by` |
macro_rules! mirror {
    ($inner:literal) => {};
    ($inner:literal option $name:ident($($arg:ident: $type:ty),*); $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        pub fn $name(self, $($arg: $type),*) -> Self {
            Self(self.0.$name($($arg),*))
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal getter $name:ident() -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        #[must_use]
        pub fn $name(&self) -> $output {
            self.0.$name()
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal delegate $name:ident($($arg:ident: $type:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        pub fn $name(&self, $($arg: $type),*) -> $output {
            self.0.$name($($arg),*)
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal $(#[$doc:meta])* wrap $name:ident($($arg:ident: $type:ty),*) -> $output:ty; $($rest:tt)*) => {
        $(#[$doc])*
        #[doc = mirror!(@doc $inner, $name)]
        pub fn $name(&self, $($arg: $type),*) -> $output {
            self.0.$name($($arg),*).into()
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal block $name:ident($($arg:ident: $type:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        pub fn $name(&self, $($arg: $type),*) -> $output {
            crate::blocking::wait(self.0.$name($($arg),*))
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal block_mut $name:ident($($arg:ident: $type:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        pub fn $name(&mut self, $($arg: $type),*) -> $output {
            crate::blocking::wait(self.0.$name($($arg),*))
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal block_owned $name:ident($($arg:ident: $type:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        pub fn $name(self, $($arg: $type),*) -> $output {
            crate::blocking::wait(self.0.$name($($arg),*))
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal block_wrap $name:ident($($arg:ident: $type:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        ///
        /// # Errors
        ///
        /// Same as the async method.
        pub fn $name(&self, $($arg: $type),*) -> leasehold_core::Result<$output> {
            crate::blocking::wait(self.0.$name($($arg),*)).map(<$output>::from)
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal block_wrap_optional $name:ident() -> $output:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        ///
        /// # Errors
        ///
        /// Same as the async method.
        pub fn $name(&self) -> leasehold_core::Result<Option<$output>> {
            Ok(crate::blocking::wait(self.0.$name())?.map(<$output>::from))
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal run $name:ident() by attempt() -> $group:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        /// The closure cannot be interrupted; see the blocking [`Lock::run`](crate::blocking::Lock::run).
        ///
        /// # Errors
        ///
        /// Same as the async method. On [`Error::Lost`](crate::Error::Lost), the closure's result is
        /// discarded.
        pub fn $name<T>(
            &self,
            work: impl FnOnce(&$group) -> T,
        ) -> leasehold_core::Result<crate::Outcome<T>> {
            crate::blocking::run::try_under(self.attempt(), work)
        }
        mirror!($inner $($rest)*);
    };
    ($inner:literal run $name:ident($($arg:ident: $type:ty)?) by $acquire:ident() -> $group:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $inner, $name)]
        /// The closure cannot be interrupted; see the blocking [`Lock::run`](crate::blocking::Lock::run).
        ///
        /// # Errors
        ///
        /// Same as the async method. On [`Error::Lost`](crate::Error::Lost), the closure's result is
        /// discarded.
        pub fn $name<T>(
            &self,
            $($arg: $type,)?
            work: impl FnOnce(&$group) -> T,
        ) -> leasehold_core::Result<T> {
            crate::blocking::run::run_under(self.$acquire($($arg)?)?, work)
        }
        mirror!($inner $($rest)*);
    };
    (@doc $inner:literal, $name:ident) => {
        concat!(
            "Blocking version of [`", $inner, "::", stringify!($name),
            "`](crate::", $inner, "::", stringify!($name), ")."
        )
    };
}

/// Generates the conversions between a blocking type and its async counterpart.
macro_rules! conversions {
    ($type:ident) => {
        impl $type {
            /// Converts into the async type.
            pub fn into_async(self) -> crate::$type {
                self.0
            }
        }

        impl From<crate::$type> for $type {
            fn from(inner: crate::$type) -> Self {
                Self(inner)
            }
        }
    };
}

pub(super) use {conversions, mirror};
