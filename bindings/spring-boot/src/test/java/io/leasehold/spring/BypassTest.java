package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.Lease;
import io.leasehold.Leasehold;
import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import java.lang.reflect.Method;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.BeanNameAware;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.context.event.EventListener;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.util.ReflectionUtils;

/** Calls by Spring or by a supertype that bypass the proxy fail the start. */
class BypassTest extends WithContext {
    static class Callbacks implements InitializingBean, DisposableBean, BeanNameAware {
        @PostConstruct
        @Locked("'x'")
        void migrate() {
        }

        @PostConstruct
        @Idempotent("'x'")
        void seed() {
        }

        @PostConstruct
        @Scheduled(cron = "-")
        @LockedJob("x")
        void refresh() {
        }

        @PreDestroy
        @Locked("'x'")
        void flush() {
        }

        @Override
        @Locked("'x'")
        public void afterPropertiesSet() {
        }

        @Override
        @Locked("'x'")
        public void setBeanName(String name) {
        }

        @Override
        @Locked("'x'")
        public void destroy() {
        }

        @Locked("'x'")
        public void ordinary() {
        }
    }

    static class Named {
        @Locked("'x'")
        public void open() {
        }

        @Locked("'x'")
        public void close() {
        }
    }

    static class Factory {
        @Bean
        Named named() {
            return new Named();
        }
    }

    interface Task {
        void step();

        default void twice() {
            step();
        }
    }

    abstract static class Template<T> {
        abstract void handle(T item);

        public void run(T item) {
            handle(item);
        }
    }

    static class Importer extends Template<String> {
        @Override
        @Locked("'x:' + #item")
        void handle(String item) {
        }
    }

    static class Stepper implements Task {
        @Override
        @Idempotent("'x'")
        public void step() {
        }
    }

    static class Orders {
        @Locked("'order:' + #id")
        public void ship(long id) {
        }
    }

    static class ThroughSuper extends Orders {
        public void all() {
            super.ship(1);
        }
    }

    static class ByReference extends Orders {
        public void all(List<Long> ids) {
            ids.forEach(this::ship);
        }
    }

    static class InLambda extends Orders {
        @Locked("'batch'")
        public void all(List<Long> ids) {
            ids.forEach(id -> ship(id + 1));
        }
    }

    static class Correct extends Orders implements Task {
        @Override
        public void ship(long id) {
            super.ship(id);
        }

        @Locked("'order:' + #ids[0]")
        public void underTheSameLock(List<Long> ids) {
            ids.stream().limit(1).forEach(id -> helper(id));
        }

        public void throughTheProxy(ObjectProvider<Correct> self) {
            self.getObject().ship(1);
        }

        public void underItsOwnLock(Leasehold client) throws InterruptedException {
            try (Lease lease = client.lock("order:1").acquire()) {
                ship(lease.token());
            }
        }

        @Override
        @Locked("'step'")
        public void step() {
        }

        @Override
        public void twice() {
        }

        private void helper(long id) {
            ship(id);
        }
    }

    static class Listeners {
        @EventListener({ContextRefreshedEvent.class, ContextClosedEvent.class})
        @Locked("'x'")
        public void advised() {
            System.out.println("the listener holds " + CurrentLease.get().name());
        }
    }

    @ParameterizedTest
    @CsvSource({"migrate,set up", "seed,set up", "refresh,set up", "afterPropertiesSet,set up", "setBeanName,set up",
        "flush,destroy", "destroy,destroy", "ordinary,"})
    void aLifecycleCallbackIsFound(String name, String purpose) {
        Method method = ReflectionUtils.findMethod(Callbacks.class, name, (Class<?>[]) null);
        Optional<String> found = ContainerCalls.find(Locked.class, method, Callbacks.class, null)
                .map(details -> details.get("cause").replaceAll("Spring calls it to (.*?) the bean.*", "$1"));
        assertThat(found).isEqualTo(Optional.ofNullable(purpose));
    }

    @Test
    void aLifecycleCallbackFailsTheStart() {
        assertThat(failureOf(application(Callbacks.class))).contains("LH0581");
        assertThat(failureOf(application().withBean(Named.class, Named::new, bean -> bean.setInitMethodName("open"))))
                .contains("Named.open runs without its lock");
        assertThat(failureOf(application(Factory.class))).contains("Named.close runs without", "destroyMethod");
    }

    @Test
    void aCallThroughThisFailsTheStart() {
        assertThat(failureOf(application(Importer.class))).contains("the @Locked method handle", "Template.run calls");
        assertThat(failureOf(application(Stepper.class))).contains("the @Idempotent method step", "Task.twice calls");
        for (Class<?> bean : List.of(ThroughSuper.class, ByReference.class, InLambda.class)) {
            assertThat(failureOf(application(bean))).contains("LH0581", bean.getName() + ".all calls");
        }
    }

    @Test
    void aCallThatMayHaveItsLockStarts() {
        assertThat(failureOf(application(Correct.class))).isEmpty();
    }

    @Test
    void theAdvisedListenersHoldTheLock(CapturedOutput output) {
        assertThat(failureOf(application(Listeners.class))).isEmpty();
        assertThat(output.getAll().lines().filter("the listener holds x"::equals)).hasSize(2);
        assertThat(output).doesNotContain("WARN");
    }
}
