package io.leasehold.spring;

import java.util.concurrent.CompletableFuture;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

/** An application for a class path that lacks Reactor and spring-tx. */
class WithoutReactor {
    public static void main(String[] args) {
        System.setProperty("leasehold.url", "memory:");
        try (var context =
                new AnnotationConfigApplicationContext(WithoutReactor.class, LeaseholdAutoConfiguration.class)) {
            WithoutReactor bean = context.getBean(WithoutReactor.class);
            System.out.println("held " + bean.now() + " and " + bean.later().join());
        }
    }

    @Locked(value = "'now'", permits = "2")
    String now() {
        return CurrentLease.get().name();
    }

    @Locked("'later'")
    CompletableFuture<String> later() {
        return CompletableFuture.completedFuture(CurrentLease.get().name());
    }
}
