//! Functions that store values between evaluations of rules (`proc_dict_*` and `kv_store_*`).

use super::call::{Call, CallResult, rows};
use crate::fault::Fault;
use crate::host::KeyValueStore;
use crate::host::MemoryScope::{self, Connection, Node};
use crate::value::Value;

rows! {
    "proc_dict_put(key, value)": "Stores a value for the connection that caused the event. Returns the former value.",
        "is_null(proc_dict_put('level', 17))" => "true", |call| Ok(access_memory(call, Connection, KeyValueStore::put)?.into());
    "proc_dict_get(key)": "The stored value of the connection, or missing.", "proc_dict_get('level')" => "17", |call| read_stored_value(call, Connection);
    "proc_dict_del(key)": "Removes a value of the connection, and returns it.", "proc_dict_del('level')" => "17", |call| remove_stored_value(call, Connection);
    "kv_store_put(key, value)": "Stores a value for all rules of this node, until the node stops.",
        "kv_store_put('mode', 'eco')" => "true", |call| access_memory(call, Node, KeyValueStore::put).map(|_| true.into());
    "kv_store_get(key[, default])": "The stored value of the node.", "kv_store_get('mode', 'off')" => r#""eco""#, |call| read_stored_value(call, Node);
    "kv_store_del(key)": "Removes a value of the node.", "kv_store_del('mode')" => "true", |call| remove_stored_value(call, Node).map(|_| true.into());
}

type MemoryResult = Result<Option<Value<'static>>, Fault>;

fn read_stored_value<'r>(call: &mut Call<'r, '_>, scope: MemoryScope) -> CallResult<'r> {
    Ok(access_memory(call, scope, |memory, key, _| Ok(memory.get(key)))?.unwrap_or_else(|| call.value(1).clone()))
}

fn remove_stored_value<'r>(call: &mut Call<'r, '_>, scope: MemoryScope) -> CallResult<'r> {
    Ok(access_memory(call, scope, |memory, key, _| Ok(memory.remove(key)))?.into())
}

fn access_memory(
    call: &mut Call,
    scope: MemoryScope,
    operation: fn(&mut KeyValueStore, &Value, &Value) -> MemoryResult,
) -> MemoryResult {
    let (key, value, mut found) = (call.value(0), call.value(1), Ok(None));
    call.host.with_memory(scope, &mut |memory| found = operation(memory, key, value));
    found
}
