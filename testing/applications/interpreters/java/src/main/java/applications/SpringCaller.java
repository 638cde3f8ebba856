package applications;

import io.leasehold.Job;
import io.leasehold.Leasehold;
import io.leasehold.spring.CurrentJob;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import org.springframework.context.ApplicationContext;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** The steps of a Spring application, which go through {@link Services}. */
abstract class SpringCaller extends Caller {
    final Services services;
    private final Job job;

    SpringCaller(ApplicationContext context) {
        services = context.getBean(Services.class);
        job = context.getBean(Leasehold.class).job(Application.JOB_NAME).ttl(TTL).waitFor(WAIT);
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
