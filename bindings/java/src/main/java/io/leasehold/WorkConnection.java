package io.leasehold;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;

/** The view of a connection that work gets. The work cannot end its transaction through it. */
final class WorkConnection {
    private final WorkScope scope;
    private final Connection view;
    private volatile ConfigException refusedRollback;

    WorkConnection(WorkScope scope) {
        this.scope = scope;
        view = (Connection) Proxy.newProxyInstance(
                WorkConnection.class.getClassLoader(), new Class<?>[] {Connection.class}, this::invoke);
    }

    Connection view() {
        return view;
    }

    /** Throws if the work has asked for a rollback and caught the refusal. It does not expect its changes to commit. */
    void check() {
        if (refusedRollback != null) {
            throw refusedRollback;
        }
    }

    private Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
        String name = method.getName();
        if (name.equals("close")) {
            return null;
        }
        if (name.equals("equals")) {
            return proxy == arguments[0];
        }
        if (name.equals("unwrap") && arguments[0] == Connection.class) {
            return proxy;
        }
        boolean endsTransaction = switch (name) {
            case "commit", "rollback" -> arguments == null;
            case "setAutoCommit" -> (Boolean) arguments[0];
            default -> false;
        };
        if (endsTransaction) {
            ConfigException refusal = ConfigException.ofDatabase("the work called " + name + "() on its connection",
                    "return from the work to commit, or throw to roll back");
            if (name.equals("rollback")) {
                refusedRollback = refusal;
            }
            throw refusal;
        }
        scope.noteStatement();
        try {
            return method.invoke(scope.connection(), arguments);
        } catch (InvocationTargetException failure) {
            throw failure.getCause();
        }
    }
}
