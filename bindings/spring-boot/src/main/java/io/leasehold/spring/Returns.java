package io.leasehold.spring;

import java.lang.reflect.Method;

/** The declared result of a {@link Locked} method, which decides when its work is over. */
enum Returns {
    VALUE, FUTURE, MONO, FLUX;

    /** Compares names, because the application may not have Reactor. */
    static Returns of(Method method) {
        return switch (method.getReturnType().getName()) {
            case "java.util.concurrent.CompletableFuture", "java.util.concurrent.CompletionStage" -> FUTURE;
            case "reactor.core.publisher.Mono" -> MONO;
            case "reactor.core.publisher.Flux" -> FLUX;
            default -> VALUE;
        };
    }

    boolean isReactive() {
        return this == MONO || this == FLUX;
    }
}
