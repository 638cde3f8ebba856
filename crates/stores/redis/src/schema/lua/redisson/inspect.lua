-- Returns the server time and the state of the lock in KEYS[1].
return {now, describe(read_lock(KEYS[1]))}
