//! The releases that have dumps.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    V0_1_0,
    V0_1_1,
    V0_1_2,
    V0_1_3,
    V0_1_4,
    V0_1_5,
    V0_1_6,
}

impl Release {
    pub(super) fn commit(self) -> &'static str {
        match self {
            Self::V0_1_0 => "45515a8",
            Self::V0_1_1 => "fd507719",
            Self::V0_1_2 => "344ab8f8",
            Self::V0_1_3 => "858e688e",
            Self::V0_1_4 => "4a380eb3",
            Self::V0_1_5 => "a41cfafe",
            Self::V0_1_6 => "4abf5a16",
        }
    }
}
