package io.leasehold.support;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.Semaphore;
import javax.sql.DataSource;

/** Data sources that behave like pools. */
public final class Pools {
    private Pools() {
    }

    /** Returns a pool whose callers wait without a limit for one of the permits. */
    public static DataSource limited(DataSource source, Semaphore permits) {
        return proxy(DataSource.class, (pool, method, arguments) -> {
            if (method.getName().equals("equals")) {
                return pool == arguments[0];
            }
            if (!method.getName().equals("getConnection")) {
                return method.invoke(source, arguments);
            }
            try {
                permits.acquire();
            } catch (InterruptedException interrupt) {
                Thread.currentThread().interrupt();
                throw new SQLException("interrupted", interrupt);
            }
            return lent(source.getConnection(), permits);
        });
    }

    private static Connection lent(Connection connection, Semaphore permits) {
        return proxy(Connection.class, (lent, method, arguments) -> {
            if (method.getName().equals("close")) {
                permits.release();
            }
            try {
                return method.invoke(connection, arguments);
            } catch (InvocationTargetException failure) {
                throw failure.getCause();
            }
        });
    }

    private static <T> T proxy(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(Pools.class.getClassLoader(), new Class<?>[] {type}, handler));
    }
}
