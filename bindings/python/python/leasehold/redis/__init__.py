"""Replacements for the lock of redis-py, which must be installed: ``r.lock(name, lock_class=CompatLock)``.

Leasehold opens its own connections, with the redis-py client's address or socket, database, login, TLS files, and
sentinels or cluster nodes. A later ``SELECT`` or ``AUTH`` on that client does not affect Leasehold. Clients with the
same server, database, login and `socket_timeout` share those connections, which keep working after a fork. The
connections close once those clients' pools are gone and no lease is left to renew.

A lock's constructor raises `ValueError` for a client that it cannot reproduce:

- Classes: fakeredis, pipelines, custom connection, pool or `Sentinel` classes, and subclasses that override
  `execute_command` or `set`.
- Settings: `credential_provider`, `redis_connect_func`, `command_packer`, `socket_type`, and a login that is not UTF-8.
- TLS: `ssl_ca_data`, `ssl_ca_path`, `ssl_password`, `ssl_ciphers`, OCSP, verification flags, and `ssl_min_version`
  above 1.2.
- Sentinel: `slave_for`, `force_master_ip`, `min_other_sentinels`, and TLS settings that differ between sentinels and
  servers.
- Cluster: `address_remap`.

TLS can be stricter than in redis-py: `ssl_ca_certs` replaces the system's trust store, and ``ssl_check_hostname=False``
applies only if `ssl_ca_certs` is set too.

Some rarer differences from redis-py:

- If the body of a `with` block raises and the release then fails, that failure is logged, and the body's exception goes
  on. In redis-py, the failure replaces it.
- A key that holds data of another type raises `ResponseError`, unless it expires. redis-py takes it for a busy lock.
- The classes do not derive from redis-py's, and have no `do_acquire` and no scripts for a subclass to override.
- No script of yours runs if you replace `lua_extend`. RedBeat's, which sets the TTL to its argument, is recognised and
  its effect reproduced. Any other logs a warning.
"""

from leasehold.redis._base import Unreachable
from leasehold.redis._lock import CompatLock, Lock, Redis

__all__ = ["CompatLock", "Lock", "Redis", "Unreachable"]
