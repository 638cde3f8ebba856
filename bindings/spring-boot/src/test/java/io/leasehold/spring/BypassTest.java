package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.BeanNameAware;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.context.event.EventListener;
import org.springframework.scheduling.annotation.Scheduled;

/** Calls by Spring or by a supertype that bypass the proxy are reported at the start. */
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
        @Bean(initMethod = "open")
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

        @Locked("'x'")
        public void inherited() {
        }
    }

    static class Importer extends Template<String> implements Task {
        @Override
        @Locked("'x:' + #item")
        void handle(String item) {
        }

        @Override
        @Idempotent("'x'")
        public void step() {
        }

        @Override
        public void inherited() {
            super.inherited();
        }

        public void throughSuper() {
            super.inherited();
        }
    }

    static class Listeners {
        @EventListener({ContextRefreshedEvent.class, ContextClosedEvent.class})
        @Locked("'x'")
        public void advised() {
            System.out.println("the listener holds " + CurrentLease.get().name());
        }
    }

    @Test
    void aLifecycleCallbackIsReported(CapturedOutput output) {
        assertThat(failureOf(application(Callbacks.class, Factory.class))).isEmpty();
        String cause = " runs without its lock, because Spring calls it to ";
        for (String method : "migrate seed refresh afterPropertiesSet setBeanName open".split(" ")) {
            assertThat(output.getAll()).containsOnlyOnce(method + cause + "set up");
        }
        for (String method : "flush destroy close".split(" ")) {
            assertThat(output.getAll()).containsOnlyOnce(method + cause + "destroy");
        }
        assertThat(output).doesNotContain("ordinary");
    }

    @Test
    void aCallByASupertypeIsReported(CapturedOutput output) {
        assertThat(failureOf(application(Importer.class))).isEmpty();
        assertThat(output).contains("the @Locked method handle", "Template.run calls",
                "the @Idempotent method step", "Task.twice calls", "Importer.throughSuper calls")
                .doesNotContain("Importer.inherited calls");
    }

    @Test
    void theAdvisedListenersHoldTheLock(CapturedOutput output) {
        assertThat(failureOf(application(Listeners.class))).isEmpty();
        assertThat(output.getAll().lines().filter("the listener holds x"::equals)).hasSize(2);
        assertThat(output).doesNotContain("WARN");
    }
}
