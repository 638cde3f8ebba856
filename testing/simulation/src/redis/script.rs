//! Lua scripting, with the API that Redis provides to scripts.
//!
//! Source: <https://redis.io/docs/latest/develop/programmability/lua-api/>.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Weak;

use mlua::{Function, Lua, MultiValue, Table, Value};
use sha1_smol::Sha1;

use super::Server;
use super::reply::Reply;

/// The Lua prelude that defines the `redis` API. Unless `pcall` is used, a command error aborts the script
/// and becomes its reply. `struct.pack` supports only strings of a fixed length.
const PRELUDE: &str = "
    local obey = ...
    redis = {pcall = obey}
    function redis.call(...)
        local told = obey(...)
        if type(told) == 'table' and told.err then error(told, 0) end
        return told
    end
    function redis.error_reply(text) return {err = text} end
    function redis.status_reply(text) return {ok = text} end
    struct = {}
    function struct.pack(format, ...)
        local texts, parts = {...}, {}
        for length in string.gmatch(format, 'c(%d+)') do
            local text = texts[#parts + 1]
            assert(#text >= tonumber(length), 'string too short')
            parts[#parts + 1] = string.sub(text, 1, tonumber(length))
        end
        return table.concat(parts)
    end
    return function(script)
        local well, told = pcall(script)
        if well or (type(told) == 'table' and told.err) then return told end
        return {err = 'ERR ' .. tostring(told)}
    end";

/// A server's script cache and Lua interpreter.
pub(super) struct Scripts {
    lua: Lua,
    run: Function,
    known: RefCell<HashMap<String, Function>>,
}

impl Scripts {
    pub(super) fn of(server: &Weak<Server>) -> mlua::Result<Self> {
        let lua = Lua::new();
        let server = server.clone();
        let execute = lua.create_function(move |lua, args: MultiValue| {
            let args: Vec<Vec<u8>> = args.iter().map(|arg| argument(lua, arg)).collect::<Result<_, _>>()?;
            let reply = match server.upgrade() {
                Some(server) => server.execute_in_script(&args),
                None => Reply::Error("ERR the server is gone".into()),
            };
            to_lua(lua, reply)
        })?;
        let run = lua.load(PRELUDE).call(execute)?;
        Ok(Self { lua, run, known: RefCell::default() })
    }

    /// Clears the cache, like `SCRIPT FLUSH`.
    pub(super) fn forget(&self) {
        self.known.borrow_mut().clear();
    }

    /// Caches and runs a script, like `EVAL`.
    pub(super) fn run(&self, source: &[u8], args: &[Vec<u8>]) -> Reply {
        let hash = Sha1::from(source).digest().to_string();
        if !self.known.borrow().contains_key(&hash) {
            match self.lua.load(source).into_function() {
                Ok(script) => drop(self.known.borrow_mut().insert(hash.clone(), script)),
                Err(error) => return Reply::Error(format!("ERR Error compiling script {error}")),
            }
        }
        self.run_known(&hash, args)
    }

    /// Runs a cached script, like `EVALSHA`.
    pub(super) fn run_known(&self, hash: &str, args: &[Vec<u8>]) -> Reply {
        let Some(script) = self.known.borrow().get(hash).cloned() else {
            return Reply::Error("NOSCRIPT No matching script. Please use EVAL.".into());
        };
        let called = || {
            let count = args.first().and_then(|arg| super::commands::integer(arg).ok());
            let count =
                count.and_then(|count| usize::try_from(count).ok()).filter(|count| *count < args.len());
            let Some(count) = count else {
                return Ok(Reply::Error("ERR Number of keys can't be greater than number of args".into()));
            };
            let (keys, args) = args[1..].split_at(count);
            for (name, args) in [("KEYS", keys), ("ARGV", args)] {
                let args: mlua::Result<Vec<_>> = args.iter().map(|arg| self.lua.create_string(arg)).collect();
                self.lua.globals().set(name, self.lua.create_sequence_from(args?)?)?;
            }
            from_lua(self.run.call(script)?)
        };
        called().unwrap_or_else(|error: mlua::Error| Reply::Error(format!("ERR {error}")))
    }
}

/// Converts a Lua value to a command argument.
fn argument(lua: &Lua, arg: &Value) -> mlua::Result<Vec<u8>> {
    match arg {
        Value::String(text) => Ok(text.as_bytes().to_vec()),
        Value::Integer(number) => Ok(number.to_string().into_bytes()),
        Value::Number(number) => {
            let format: Function = lua.globals().get::<Table>("string")?.get("format")?;
            let text: mlua::LuaString = format.call(("%.17g", *number))?;
            Ok(text.as_bytes().to_vec())
        }
        _ => Err(mlua::Error::runtime("Lua redis lib command arguments must be strings or integers")),
    }
}

/// Converts a reply to a Lua value.
fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    let converted = |kind: &str, text: String| {
        let table = lua.create_table()?;
        table.set(kind, text)?;
        Ok(Value::Table(table))
    };
    match reply {
        Reply::Nil => Ok(Value::Boolean(false)),
        Reply::Status(text) => converted("ok", text),
        Reply::Error(text) => converted("err", text),
        Reply::Number(number) => Ok(Value::Integer(number)),
        Reply::Bulk(text) => Ok(Value::String(lua.create_string(text)?)),
        Reply::Array(replies) => {
            let replies: mlua::Result<Vec<Value>> =
                replies.into_iter().map(|reply| to_lua(lua, reply)).collect();
            Ok(Value::Table(lua.create_sequence_from(replies?)?))
        }
    }
}

/// Converts a script's result to a reply. Numbers are truncated, and lists end at the first nil.
fn from_lua(value: Value) -> mlua::Result<Reply> {
    Ok(match value {
        Value::Boolean(true) => Reply::Number(1),
        Value::Integer(number) => Reply::Number(number),
        #[expect(clippy::cast_possible_truncation, reason = "the server does so")]
        Value::Number(number) => Reply::Number(number as i64),
        Value::String(text) => Reply::text(text.as_bytes()),
        Value::Table(table) => {
            if let Some(text) = table.raw_get::<Option<String>>("err")? {
                return Ok(Reply::Error(text));
            }
            if let Some(text) = table.raw_get::<Option<String>>("ok")? {
                return Ok(Reply::Status(text));
            }
            let values = table.sequence_values::<Value>().map(|value| from_lua(value?));
            Reply::Array(values.collect::<mlua::Result<_>>()?)
        }
        _ => Reply::Nil,
    })
}
