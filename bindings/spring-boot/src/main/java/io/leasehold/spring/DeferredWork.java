package io.leasehold.spring;

import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.ResolvableType;

/** Recognises results whose work starts only after their method has returned, and so after the release. */
final class DeferredWork {
    /** Most of these libraries are not dependencies, so their types are known only by name. */
    private static final Set<String> TYPES = Set.of(
            "java.util.concurrent.Callable",
            "java.util.concurrent.Flow$Publisher",
            "java.util.stream.BaseStream",
            "kotlin.sequences.Sequence",
            "kotlinx.coroutines.Job",
            "kotlinx.coroutines.flow.Flow",
            "org.reactivestreams.Publisher",
            "org.springframework.web.context.request.async.DeferredResult",
            "org.springframework.web.context.request.async.WebAsyncTask",
            "org.springframework.web.servlet.mvc.method.annotation.ResponseBodyEmitter",
            "org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody");
    private static final Set<String> WRAPPERS = Set.of(
            "java.util.concurrent.CompletionStage",
            "java.util.concurrent.Future",
            "org.springframework.http.HttpEntity");
    private static final ClassValue<Boolean> IS_DEFERRED = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return inherits(type, TYPES) || !inherits(type, WRAPPERS)
                    && ReactiveAdapterRegistry.getSharedInstance().getAdapter(type) != null;
        }
    };

    private DeferredWork() {
    }

    static void refuse(ResolvableType declared) {
        refuse(declared.toClass());
        if (inherits(declared.toClass(), WRAPPERS)) {
            Arrays.stream(declared.getGenerics()).forEach(inner -> refuse(inner.toClass()));
        }
    }

    static void refuse(Class<?> type) {
        if (IS_DEFERRED.get(type)) {
            throw new IllegalArgumentException("the work of a " + type.getName() + " would run after the release."
                    + " Finish it in the method, or declare the method to return a Mono, a Flux or a"
                    + " CompletableFuture of finished values.");
        }
    }

    /** Also refuses a wrapper, which cannot be stored as JSON and read again. */
    static void requireValue(Class<?> type) {
        if (IS_DEFERRED.get(type) || inherits(type, WRAPPERS)) {
            throw new IllegalArgumentException("a " + type.getName() + " cannot be stored. Annotate a method that"
                    + " returns the finished value, and wrap that in its caller.");
        }
    }

    /** Returns whether a value stands for work that may go on after it is returned. */
    static boolean isUnfinished(Object value) {
        return value instanceof Future || value instanceof CompletionStage
                || value != null && IS_DEFERRED.get(value.getClass());
    }

    private static boolean inherits(Class<?> type, Set<String> names) {
        return type != null && (names.contains(type.getName()) || inherits(type.getSuperclass(), names)
                || Arrays.stream(type.getInterfaces()).anyMatch(parent -> inherits(parent, names)));
    }
}
