package io.leasehold.spring;

import io.leasehold.IdempotentCall;
import io.leasehold.JsonCodec;
import io.leasehold.Lease;
import io.leasehold.SpringWork;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.env.Environment;

/** Sends the calls of {@link Idempotent} methods through {@link IdempotentCall}. */
final class IdempotentAdvisor extends MethodAdvisor<IdempotentMethod> {
    private static final Log LOG = LogFactory.getLog(Idempotent.class);

    private final Codecs codecs;
    /** The first declaration of each form of a key. Several beans may inherit or implement one. */
    private final Map<String, String> declarations = new ConcurrentHashMap<>();

    /** Takes the value of a call that has had no effect past the core, which then stores nothing. */
    private static final class Undone extends RuntimeException {
        private static final long serialVersionUID = 1L;

        private final transient Object value;

        Undone(Object value) {
            super(null, null, false, false);
            this.value = value;
        }
    }

    IdempotentAdvisor(BeanFactory beans, Environment environment) {
        super(Idempotent.class, beans, environment);
        codecs = new Codecs(beans);
    }

    /** Outside {@link Locked}, whose lock a repeated call does not need. */
    @Override
    public int getOrder() {
        return ORDER - 1;
    }

    @Override
    IdempotentMethod read(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        IdempotentMethod read = IdempotentMethod.of(method, beanClass, placeholders);
        if (!read.isVerbatim()) {
            refuseSharedForm(read.key(), method);
        }
        return read;
    }

    @Override
    Optional<DatabaseUse> databaseUse(IdempotentMethod method) {
        return method.db();
    }

    @Override
    Object invoke(IdempotentMethod method, MethodInvocation invocation) throws Throwable {
        EventLoops.warnIfBlocked(method.title(), client());
        String key = method.key(invocation.getArguments());
        IdempotentCall call = method.call(client(), properties(), key, invocation.getArguments());
        JsonCodec<Object> codec = Codecs.isText(method.result()) ? null : codecs.of(method.result());
        try {
            if (method.db().isPresent()) {
                DatabaseUse db = method.db().get();
                MethodRoute route = MethodRoute.inside(this, method.title(), db, invocation);
                return runInDatabase(method.title(), db, call, codec, route, invocation);
            }
            if (codec == null) {
                return call.run(lease -> (String) work(method, lease, invocation));
            }
            return call.run(codec, lease -> work(method, lease, invocation));
        } catch (Undone undone) {
            return undone.value;
        } catch (InterruptedException interrupt) {
            throw Body.forInterrupt(interrupt, invocation.getMethod(), method.title() + " was interrupted");
        }
    }

    /** Runs a call with {@code db}. {@code codec} is {@code null} for text. */
    static Object runInDatabase(String title, DatabaseUse db, IdempotentCall call, JsonCodec<Object> codec,
            MethodRoute route, MethodInvocation invocation) throws Exception {
        String key = SpringWork.fullKey(call);
        Lease held = DatabaseRun.held(Lease.class, key);
        SpringWork.Begun begun = held != null ? SpringWork.begin(call, codec, db.maxIdle(), held)
                : SpringWork.beginIn(call, codec, db.maxIdle(), route);
        SpringWork work = begun.work();
        if (work == null) {
            return begun.result();
        }
        DatabaseRun run = new DatabaseRun(title, DatabaseRun.Kind.CALL, work, isCommitted -> { });
        MethodCall.of(invocation).add(run);
        if (held != null) {
            return proceed(title, held, invocation);
        }
        MethodCall.of(invocation).noteNewKey(title, work.lease());
        try {
            return proceed(title, work.lease(), invocation);
        } finally {
            if (run.isOpen()) {
                run.holdUntilEnd(key, work.lease(), work::endCall);
            } else {
                work.endCall();
            }
        }
    }

    private void refuseSharedForm(NameExpression key, Method method) {
        Method annotated = Declarations.source(Declarations.annotations(method).get(Idempotent.class), method);
        String title = Declarations.title(Idempotent.class, annotated);
        String other = declarations.putIfAbsent(key.shape(), title);
        if (other != null && !other.equals(title)) {
            Reports.refuse("shared-key-form",
                    Map.of("function", title, "other", other, "example", "\"'refund:' + #id\""));
        }
    }

    private static Object work(IdempotentMethod method, Lease lease, MethodInvocation invocation) throws Exception {
        if (method.isWithoutDb()) {
            MethodCall.of(invocation).noteUnrelated(lease);
        } else {
            MethodCall.of(invocation).noteUnrecorded(lease);
        }
        Object value = LockedCall.finished(proceed(method.title(), lease, invocation));
        if (MethodCall.of(invocation).undoneReason() != null) {
            throw new Undone(value);
        }
        return value;
    }

    private static Object proceed(String title, Lease lease, MethodInvocation invocation) throws Exception {
        MethodCall call = MethodCall.of(invocation);
        call.add(lease);
        try {
            Object value = CurrentLease.proceedWith(new Holding(lease, Access.EXCLUSIVE), invocation::proceed);
            if (call.undoneReason() != null) {
                LOG.warn("A call of " + title + " is not marked as done, because " + call.undoneReason());
            }
            return value;
        } catch (Throwable failure) {
            throw Body.asException(failure);
        }
    }
}
