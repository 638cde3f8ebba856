package applications;

import io.leasehold.Leasehold;
import io.leasehold.spring.CurrentJob;
import io.leasehold.spring.LeaseholdTemplate;
import java.lang.annotation.Annotation;
import java.lang.reflect.Type;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import tools.jackson.databind.JsonNode;

/** The steps of a Spring application, which go through annotated methods. */
abstract class SpringCaller extends Caller {
    final Services services;
    final PlatformTransactionManager manager;
    private final ApplicationContext context;
    private final Type resultType;
    private boolean isOutermost = true;
    private int nextPropagation = TransactionDefinition.PROPAGATION_REQUIRED;

    SpringCaller(Request request, ApplicationContext context) {
        super(request, request.isPlain() ? null : context.getBean(Leasehold.class));
        this.context = context;
        manager = context.getBean(PlatformTransactionManager.class);
        services = context.getBean(Services.class);
        resultType = Values.result(request, "").type();
    }

    @Override
    Object call(String name, Callable<Object> body) throws Exception {
        return declare(List.of(Annotations.IDEMPOTENT), resultType).run(context, body, name);
    }

    @Override
    void plainCall(String name, boolean isUnrelated, Callable<Object> body) throws Exception {
        List<Annotation> idempotent = List.of(Annotations.plainIdempotent(isUnrelated));
        new Declaration(idempotent, void.class, List.of(Exception.class)).run(context, body, name);
    }

    @Override
    Object callWithLock(String name, JsonNode lock, Callable<Object> body) throws Exception {
        List<Annotation> both = List.of(Annotations.IDEMPOTENT, Annotations.locked(lock.get("db").asBoolean()));
        return declare(both, resultType).run(context, body, name, lock.get("name").asString());
    }

    /**
     * Begins a run and calls the annotated method in it, as the scheduler does. An annotation has a fixed name, so the
     * step's name is the key of the run, and the runs take turns.
     */
    @Override
    Object job(String name, String period, Callable<Object> body) throws Exception {
        AtomicReference<Object> value = new AtomicReference<>();
        Declaration method = declare(Annotations.JOB, void.class);
        Callable<Object> invocation = () -> method.run(context, () -> value.getAndSet(body.call()));
        if (request.isPlain()) {
            invocation.call();
        } else {
            client.job(Annotations.JOB_NAME).ttl(TTL).waitFor(WAIT).key(name)
                    .run(run -> CurrentJob.callWith(run, invocation));
        }
        return value.get();
    }

    @Override
    Object lock(String name, boolean hasDb, Callable<Object> body) throws Exception {
        List<Annotation> locked = List.of(Annotations.locked(hasDb));
        if (hasDb) {
            return declare(locked, resultType).run(context, body, null, name);
        }
        if (request.isPlain()) {
            return body.call();
        }
        return new Declaration(locked, resultType, List.of(Exception.class)).run(context, body, null, name);
    }

    /** An annotation has fixed options, so this uses a template. */
    @Override
    Object takeWithDb(Take take, Callable<Object> body) throws Exception {
        LeaseholdTemplate db = new LeaseholdTemplate(manager, new DefaultTransactionDefinition(nextPropagation));
        nextPropagation = TransactionDefinition.PROPAGATION_REQUIRED;
        return db.run(take.lockOf(client), Objects.requireNonNullElse(take.waitLimit(), WAIT), lease -> body.call());
    }

    @Override
    void elsewhere(Callable<Object> body) throws Exception {
        nextPropagation = TransactionDefinition.PROPAGATION_REQUIRES_NEW;
        body.call();
    }

    @Override
    void tenant(String name) throws Exception {
        if (!request.option("tenant").isEmpty()) {
            Tenants.REQUESTED.set(name);
        } else if (TransactionSynchronizationManager.isActualTransactionActive()) {
            update("SET LOCAL search_path = " + name);
        } else {
            Tenants.ROUTE.set(name);
        }
    }

    @Override
    void noteElsewhere(String name) throws Exception {
        services.separateTransaction(() -> {
            note(name);
            return null;
        });
    }

    @Override
    void transaction(boolean isReadOnly, Callable<Object> body) throws Exception {
        if (isReadOnly) {
            services.readOnlyTransaction(body);
        } else {
            services.transaction(body);
        }
    }

    @Override
    void afterCommit(Callable<Object> body) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                unchecked(body);
            }
        });
    }

    @Override
    void runOwnStep(JsonNode step, Callable<Object> body) throws Exception {
        switch (step.get("do").asString()) {
            case "route" -> Tenants.ROUTE.set(Tenants.REQUESTED.get());
            case "set_schema" -> Tenants.setSchema(context.getBean(DataSource.class));
            case "set_rollback_only" -> TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
            case "show_transaction" -> showTransaction();
            case "before_commit" -> beforeCommit(body);
            default -> super.runOwnStep(step, body);
        }
    }

    @Override
    void endRequest() {
        Tenants.clear();
    }

    /** Only the outermost method with {@code db} has the program's attributes. */
    final Annotation nextTransactional() {
        Annotation transactional = isOutermost ? Annotations.transactional(request) : Annotations.TRANSACTIONAL;
        isOutermost = false;
        return transactional;
    }

    static Object unchecked(Callable<Object> body) {
        try {
            return body.call();
        } catch (RuntimeException failure) {
            throw failure;
        } catch (Exception failure) {
            throw new UndeclaredThrowableException(failure);
        }
    }

    /** Returns a transactional method. Its plain twin lacks only {@code leasehold}, the annotations of the starter. */
    private Declaration declare(List<Annotation> leasehold, Type result) {
        List<Annotation> annotations = new ArrayList<>(Annotations.tenant(request));
        annotations.add(nextTransactional());
        if (!request.isPlain()) {
            annotations.addAll(leasehold);
        }
        return new Declaration(annotations, result, Values.checkedExceptions(request));
    }

    private void showTransaction() {
        Object holder = TransactionSynchronizationManager.getResource(context.getBean(DataSource.class));
        events.add("isolation " + TransactionSynchronizationManager.getCurrentTransactionIsolationLevel());
        events.add("read-only " + TransactionSynchronizationManager.isCurrentTransactionReadOnly());
        events.add("timeout " + (holder instanceof ConnectionHolder bound && bound.hasTimeout()));
    }

    private void beforeCommit(Callable<Object> body) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCommit(boolean isReadOnly) {
                unchecked(body);
            }

            @Override
            public void afterCompletion(int status) {
                events.add("completion " + status);
            }
        });
    }
}
