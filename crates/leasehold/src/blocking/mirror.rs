//! Macros that generate blocking wrappers for the async types.

/// Generates methods that delegate to the wrapped async type. Each entry starts with a keyword:
///
/// | Keyword | Takes | Returns |
/// |---|---|---|
/// | `option` | `self` | the handle with the option set |
/// | `look`, `call` | `&self` | the inner result; `look` adds `#[must_use]` |
/// | `describe` | `&self` | the inner result, converted to its blocking type |
/// | `wait`, `change`, `end` | `&self`, `&mut self`, `self` | the future's output, blocking this thread |
/// | `lease`, `maybe` | `&self` | the acquired value as its blocking type; `maybe` returns an `Option` |
/// | `run .. by ..` | `&self` and a closure | the closure's result, run after the acquire method named by `by` |
macro_rules! mirror {
    ($twin:literal) => {};
    ($twin:literal option $name:ident($($arg:ident: $type:ty),*); $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        pub fn $name(self, $($arg: $type),*) -> Self {
            Self(self.0.$name($($arg),*))
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal look $name:ident() -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        #[must_use]
        pub fn $name(&self) -> $gives {
            self.0.$name()
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal call $name:ident($($arg:ident: $type:ty),*) -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        pub fn $name(&self, $($arg: $type),*) -> $gives {
            self.0.$name($($arg),*)
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal describe $name:ident($($arg:ident: $type:ty),*) -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        pub fn $name(&self, $($arg: $type),*) -> $gives {
            self.0.$name($($arg),*).into()
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal wait $name:ident($($arg:ident: $type:ty),*) -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        pub fn $name(&self, $($arg: $type),*) -> $gives {
            crate::blocking::wait(self.0.$name($($arg),*))
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal change $name:ident($($arg:ident: $type:ty),*) -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        pub fn $name(&mut self, $($arg: $type),*) -> $gives {
            crate::blocking::wait(self.0.$name($($arg),*))
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal end $name:ident($($arg:ident: $type:ty),*) -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        pub fn $name(self, $($arg: $type),*) -> $gives {
            crate::blocking::wait(self.0.$name($($arg),*))
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal lease $name:ident($($arg:ident: $type:ty),*) -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        ///
        /// # Errors
        ///
        /// Same as the async method.
        pub fn $name(&self, $($arg: $type),*) -> leasehold_core::Result<$gives> {
            crate::blocking::wait(self.0.$name($($arg),*)).map(<$gives>::from)
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal maybe $name:ident() -> $gives:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        ///
        /// # Errors
        ///
        /// Same as the async method.
        pub fn $name(&self) -> leasehold_core::Result<Option<$gives>> {
            Ok(crate::blocking::wait(self.0.$name())?.map(<$gives>::from))
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal run $name:ident() by attempt() -> $proof:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        /// The closure cannot be interrupted; see the blocking [`Lock::run`](crate::blocking::Lock::run).
        ///
        /// # Errors
        ///
        /// Same as the async method. On [`Error::Lost`](crate::Error::Lost), the closure's result is
        /// discarded.
        pub fn $name<T>(
            &self,
            work: impl FnOnce(&$proof) -> T,
        ) -> leasehold_core::Result<crate::Outcome<T>> {
            crate::blocking::run::try_under(self.attempt(), work)
        }
        mirror!($twin $($rest)*);
    };
    ($twin:literal run $name:ident($($arg:ident: $type:ty)?) by $verb:ident() -> $proof:ty; $($rest:tt)*) => {
        #[doc = mirror!(@doc $twin, $name)]
        /// The closure cannot be interrupted; see the blocking [`Lock::run`](crate::blocking::Lock::run).
        ///
        /// # Errors
        ///
        /// Same as the async method. On [`Error::Lost`](crate::Error::Lost), the closure's result is
        /// discarded.
        pub fn $name<T>(
            &self,
            $($arg: $type,)?
            work: impl FnOnce(&$proof) -> T,
        ) -> leasehold_core::Result<T> {
            crate::blocking::run::run_under(self.$verb($($arg)?)?, work)
        }
        mirror!($twin $($rest)*);
    };
    (@doc $twin:literal, $name:ident) => {
        concat!(
            "Blocking version of [`", $twin, "::", stringify!($name),
            "`](crate::", $twin, "::", stringify!($name), ")."
        )
    };
}

/// Generates the conversions between a blocking type and its async counterpart.
macro_rules! both_ways {
    ($type:ident) => {
        impl $type {
            /// Converts into the async type.
            pub fn into_async(self) -> crate::$type {
                self.0
            }
        }

        impl From<crate::$type> for $type {
            fn from(twin: crate::$type) -> Self {
                Self(twin)
            }
        }
    };
}

pub(super) use {both_ways, mirror};
