package applications;

import io.leasehold.Job;
import io.leasehold.Leasehold;
import io.leasehold.spring.CurrentJob;
import io.leasehold.spring.LeaseholdTemplate;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import org.springframework.context.ApplicationContext;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** The steps of a Spring application, which go through {@link Services}. */
abstract class SpringCaller extends Caller {
    final Services services;
    private final Job job;
    private final PlatformTransactionManager manager;
    private int nextPropagation = TransactionDefinition.PROPAGATION_REQUIRED;

    SpringCaller(ApplicationContext context) {
        super(context.getBean(Leasehold.class));
        manager = context.getBean(PlatformTransactionManager.class);
        services = context.getBean(Services.class);
        job = client.job(Application.JOB_NAME).ttl(TTL).waitFor(WAIT);
    }

    @Override
    String call(String name, Callable<String> body) throws Exception {
        return services.call(name, body);
    }

    /**
     * Begins a run and calls the annotated method in it, as the scheduler does. An annotation has a fixed name, so the
     * step's name is the key of the run, and the runs take turns.
     */
    @Override
    String job(String name, Callable<String> body) throws Exception {
        AtomicReference<String> value = new AtomicReference<>();
        job.key(name).run(run -> CurrentJob.callWith(run, () -> {
            services.job(() -> value.getAndSet(body.call()));
            return null;
        }));
        return value.get();
    }

    @Override
    String lock(String name, boolean hasDb, Callable<String> body) throws Exception {
        return hasDb ? services.lock(name, body) : services.plainLock(name, body);
    }

    /** An annotation has fixed options, so this uses a template. */
    @Override
    String takeWithDb(Take take, Callable<String> body) throws Exception {
        LeaseholdTemplate db = new LeaseholdTemplate(manager, new DefaultTransactionDefinition(nextPropagation));
        nextPropagation = TransactionDefinition.PROPAGATION_REQUIRED;
        return db.run(take.lockOf(client), Objects.requireNonNullElse(take.waitLimit(), WAIT), lease -> body.call());
    }

    @Override
    void elsewhere(Callable<String> body) throws Exception {
        nextPropagation = TransactionDefinition.PROPAGATION_REQUIRES_NEW;
        body.call();
    }

    @Override
    void tenant(String name) throws Exception {
        update("SET LOCAL search_path = " + name);
    }

    @Override
    void noteElsewhere(String name) throws Exception {
        services.separateTransaction(() -> {
            note(name);
            return null;
        });
    }

    @Override
    void transaction(boolean isReadOnly, Callable<String> body) throws Exception {
        if (isReadOnly) {
            services.readOnlyTransaction(body);
        } else {
            services.transaction(body);
        }
    }

    @Override
    void afterCommit(Callable<String> body) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                try {
                    body.call();
                } catch (Exception failure) {
                    ReflectionUtils.rethrowRuntimeException(failure);
                }
            }
        });
    }
}
