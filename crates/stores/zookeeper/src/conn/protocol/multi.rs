//! Requests with several operations: writes that succeed or fail together, and reads.

use futures_util::FutureExt as _;

use crate::conn::protocol::node::{CreateOptions, Stat};
use crate::conn::protocol::requests::{ANY_VERSION, Client, Response, children, read};
use crate::conn::protocol::wire::{Reader, Writer, op};
use crate::error::Error;

/// Why a transaction failed.
#[derive(Debug)]
pub(crate) enum MultiWriteError {
    /// One operation failed, so none took effect.
    OperationFailed {
        index: usize,
        source: Error,
    },
    RequestFailed {
        source: Error,
    },
}

/// The result of one read.
#[derive(Debug)]
pub(crate) enum MultiReadResult {
    Data { data: Vec<u8>, stat: Stat },
    Children { children: Vec<String> },
    Error { err: Error },
}

impl Client {
    pub(crate) fn new_multi_writer(&self) -> MultiWriter<'_> {
        MultiWriter(self, Operations::default())
    }

    /// Needs ZooKeeper 3.6.
    pub(crate) fn new_multi_reader(&self) -> MultiReader<'_> {
        MultiReader(self, Operations::default())
    }
}

/// A transaction that is being built.
pub(crate) struct MultiWriter<'a>(&'a Client, Operations);

impl MultiWriter<'_> {
    pub(crate) fn add_create(&mut self, path: &str, data: &[u8], options: &CreateOptions<'_>) {
        let (op, body) = options.request(path, data);
        self.1.add(op, &body);
    }

    pub(crate) fn add_set_data(&mut self, path: &str, data: &[u8], version: Option<i32>) {
        self.1.add(
            op::SET_DATA,
            &Writer::default().bytes(path).bytes(data).int(version.unwrap_or(ANY_VERSION)),
        );
    }

    pub(crate) fn add_delete(&mut self, path: &str, version: Option<i32>) {
        self.1.add(op::DELETE, &Writer::default().bytes(path).int(version.unwrap_or(ANY_VERSION)));
    }

    pub(crate) fn add_check_version(&mut self, path: &str, version: i32) {
        self.1.add(op::CHECK, &Writer::default().bytes(path).int(version));
    }

    pub(crate) fn commit(self) -> impl Future<Output = Result<(), MultiWriteError>> + Send + use<> {
        self.0.request(op::MULTI, self.1.finish(), None, first_failure).map(|response| match response {
            Ok(None) => Ok(()),
            Ok(Some((index, source))) => Err(MultiWriteError::OperationFailed { index, source }),
            Err(source) => Err(MultiWriteError::RequestFailed { source }),
        })
    }
}

/// Returns the body of a transaction that changes nothing.
pub(super) fn check_root() -> Writer {
    let mut operations = Operations::default();
    operations.add(op::CHECK, &Writer::default().bytes("/").int(ANY_VERSION));
    operations.finish()
}

/// In a failed transaction, every result is an error. Those before the operation that failed have the code zero.
fn first_failure(reader: &mut Reader<'_>) -> Result<Option<(usize, Error)>, Error> {
    let mut index = 0;
    while next_result(reader)? == Some(op::ERROR) {
        if let Err(error) = Error::check(reader.int()?) {
            return Ok(Some((index, error)));
        }
        index += 1;
    }
    if index == 0 { Ok(None) } else { Err(Error::Malformed) }
}

/// A list of reads that is being built.
pub(crate) struct MultiReader<'a>(&'a Client, Operations);

impl MultiReader<'_> {
    pub(crate) fn add_get_data(&mut self, path: &str) {
        self.1.add(op::GET_DATA, &read(path, false));
    }

    pub(crate) fn add_get_children(&mut self, path: &str) {
        self.1.add(op::GET_CHILDREN, &read(path, false));
    }

    pub(crate) fn commit(self) -> impl Response<Vec<MultiReadResult>> + use<> {
        self.0.request(op::MULTI_READ, self.1.finish(), None, read_results)
    }
}

fn read_results(reader: &mut Reader<'_>) -> Result<Vec<MultiReadResult>, Error> {
    let mut results = Vec::new();
    while let Some(op) = next_result(reader)? {
        results.push(match op {
            op::GET_DATA => {
                Stat::read_with_data(reader).map(|(data, stat)| MultiReadResult::Data { data, stat })?
            }
            op::GET_CHILDREN => MultiReadResult::Children { children: children(reader)? },
            op::ERROR => {
                MultiReadResult::Error { err: Error::check(reader.int()?).err().ok_or(Error::Malformed)? }
            }
            _ => return Err(Error::Malformed),
        });
    }
    Ok(results)
}

/// Each operation and result starts with its code, a flag for the end of the list, and an error code.
#[derive(Default)]
struct Operations(Writer);

impl Operations {
    fn add(&mut self, op: i32, body: &Writer) {
        self.0 = std::mem::take(&mut self.0).int(op).flag(false).int(-1);
        self.0.append(body);
    }

    fn finish(self) -> Writer {
        self.0.int(op::ERROR).flag(true).int(-1)
    }
}

/// Returns the operation code of the next result, or `None` at the end.
fn next_result(reader: &mut Reader<'_>) -> Result<Option<i32>, Error> {
    let op = reader.int()?;
    let end = reader.flag()?;
    let _code = reader.int()?;
    Ok((!end).then_some(op))
}
