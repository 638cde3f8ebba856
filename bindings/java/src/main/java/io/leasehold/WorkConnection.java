package io.leasehold;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import java.util.Set;

/** The view of a connection that work gets. The work cannot end its transaction through it or its statements. */
final class WorkConnection {
    private static final String ADVICE = "return from the work to commit, or throw to roll back";
    /** The methods of a connection or a statement whose first argument, if they have any, is SQL. */
    private static final Set<String> TAKE_SQL = Set.of("prepareStatement", "prepareCall", "addBatch", "execute",
            "executeQuery", "executeUpdate", "executeLargeUpdate");

    private final WorkScope scope;
    private final Fence.Dialect dialect;
    private final Connection view;
    private volatile ConfigException refusedRollback;

    WorkConnection(WorkScope scope) throws SQLException {
        this.scope = scope;
        dialect = Connections.dialect(scope.connection());
        view = proxy(Connection.class, this::invoke);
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
        if (name.equals("unwrap") && arguments[0] == Connection.class) {
            return proxy;
        }
        boolean endsTransaction = switch (name) {
            case "commit", "rollback" -> arguments == null;
            case "setAutoCommit" -> (Boolean) arguments[0];
            default -> false;
        };
        if (endsTransaction) {
            refuse("the work called " + name + "() on its connection", name.equals("rollback"));
        }
        scope.noteStatement();
        Object result = forward(proxy, scope.connection(), method, arguments);
        if (result instanceof Statement statement) {
            return proxy(method.getReturnType(), (lent, called, values) ->
                    called.getName().equals("getConnection") ? view : forward(lent, statement, called, values));
        }
        return result;
    }

    private Object forward(Object proxy, Object target, Method method, Object[] arguments) throws Throwable {
        if (method.getName().equals("equals")) {
            return proxy == arguments[0];
        }
        if (TAKE_SQL.contains(method.getName()) && arguments != null && arguments[0] instanceof String sql) {
            checkStatement(sql);
        }
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException failure) {
            throw failure.getCause();
        }
    }

    private void checkStatement(String sql) {
        Effects effects = Effects.of(sql, dialect);
        if (!effects.control().isEmpty()) {
            boolean mayRollBack = !effects.control().equals("begin") && !effects.control().equals("commit");
            refuse("the work sent a statement that begins or ends a transaction", mayRollBack);
        }
        if (effects.commitsImplicitly()) {
            Mistakes.atCaller("committing-statement", Mistakes.Moment.BEFORE, false,
                    Map.of("advice", "run it outside the work; instead of TRUNCATE, use DELETE"));
        }
    }

    private void refuse(String message, boolean isRollback) {
        ConfigException refusal = ConfigException.ofDatabase(message, ADVICE);
        if (isRollback) {
            refusedRollback = refusal;
        }
        throw refusal;
    }

    private static <T> T proxy(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(WorkConnection.class.getClassLoader(), new Class<?>[] {type}, handler));
    }
}
