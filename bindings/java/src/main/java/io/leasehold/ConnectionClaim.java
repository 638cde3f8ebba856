package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;

/** Gives a connection one user at a time, even if its data source hands it to several. */
final class ConnectionClaim {
    private static final Set<Connection> IN_USE =
            Collections.synchronizedSet(Collections.newSetFromMap(new IdentityHashMap<>()));

    private final Connection physical;

    /** Throws if the connection is in use. The caller must then not even close it. */
    ConnectionClaim(Connection connection) {
        physical = unwrapped(connection);
        if (!IN_USE.add(physical)) {
            throw ConfigException.ofDatabase("the DataSource returned a connection that other work is using",
                    "pass a pool, which gives each caller a connection of its own");
        }
    }

    void end() {
        IN_USE.remove(physical);
    }

    private static Connection unwrapped(Connection connection) {
        try {
            Connection inner = connection.unwrap(Connection.class);
            return inner == null ? connection : inner;
        } catch (SQLException | RuntimeException notAWrapper) {
            return connection;
        }
    }
}
