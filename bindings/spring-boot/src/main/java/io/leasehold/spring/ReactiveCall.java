package io.leasehold.spring;

import io.leasehold.Lease;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import org.reactivestreams.Publisher;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.util.context.Context;
import reactor.util.context.ContextView;

/**
 * One subscription to the result of a {@link Locked} method. The method itself is called under the lock, because it may
 * do some of its work before it returns. This class is loaded only in an application that has Reactor.
 */
final class ReactiveCall {
    private final LockRequest request;
    private final LaterInvocation invocation;
    private final ContextView context;

    /** The leases of the methods around a subscription, with the innermost last. */
    private record Enclosing(List<Holding> holdings) {
        static List<Holding> in(ContextView context) {
            return context.getOrDefault(Enclosing.class, new Enclosing(List.of())).holdings();
        }
    }

    private ReactiveCall(LockRequest request, LaterInvocation invocation, ContextView context) {
        this.request = request;
        this.invocation = invocation;
        this.context = context;
        request.requireNotHeld();
        Enclosing.in(context).forEach(outer -> outer.lease().ifPresent(request::requireNotHeldBy));
    }

    /** Returns a {@code Mono} or {@code Flux} that locks for each of its subscribers. */
    static Object locked(Returns returns, Supplier<LockRequest> request, LaterInvocation invocation) {
        if (returns == Returns.MONO) {
            return Mono.deferContextual(context -> new ReactiveCall(request.get(), invocation, context).mono());
        }
        return Flux.deferContextual(context -> new ReactiveCall(request.get(), invocation, context).flux());
    }

    /**
     * Returns the method's result with a check of the lease at its end, so that a reactive transaction around it rolls
     * back after a loss. Such a transaction calls the method later, when only the context has the lease.
     */
    static Object checkedAtEnd(Returns returns, LaterInvocation invocation) {
        Flux<Object> checked = Flux.deferContextual(context -> {
            List<Holding> holdings = context.hasKey(Enclosing.class)
                    ? Enclosing.in(context) : invocation.call().holdings();
            Holding own = holdings.get(holdings.size() - 1);
            Flux<Object> work = work(invocation, holdings, context).doOnComplete(own::check);
            // A cache does not pass a cancellation on, so only this ends a source whose lock has been released.
            return returns == Returns.FLUX ? work.doOnNext(element -> own.check()) : work;
        });
        return returns == Returns.MONO ? checked.singleOrEmpty() : checked;
    }

    /** The work has a subscriber of its own, which a cancellation does not reach. */
    private Mono<Object> mono() {
        return Mono.fromFuture(AsyncCall.run(request, holding -> workUnder(holding).singleOrEmpty().toFuture()));
    }

    /** A cancellation may come while the method, or a source that it returned, still runs in the subscribing thread. */
    private Flux<Object> flux() {
        AtomicBoolean mayStart = new AtomicBoolean(true);
        CompletableFuture<Void> hasReturned = new CompletableFuture<>();
        CompletableFuture<? extends AutoCloseable> granted = request.acquireAsync();
        return Mono.fromFuture(granted, true)
                .onErrorComplete(request::isSkippedBy)
                .map(request::holding)
                .flatMapMany(holding -> Flux.<Object>from(subscriber -> {
                    try {
                        (mayStart.getAndSet(false) ? untilLost(holding) : Flux.empty()).subscribe(subscriber);
                    } finally {
                        hasReturned.complete(null);
                    }
                }))
                .doFinally(signal -> {
                    granted.cancel(false);
                    if (mayStart.getAndSet(false)) {
                        hasReturned.complete(null);
                    }
                    hasReturned.thenRun(() -> granted.thenAccept(grant -> request.release(request.holding(grant))));
                });
    }

    /** The subscriber learns of the end after the release, so that its next call finds the lock free. */
    private Flux<Object> untilLost(Holding holding) {
        CompletableFuture<Throwable> lost = new CompletableFuture<>();
        holding.lease().ifPresent(lease -> lease.onLost(lost::complete));
        Mono<Throwable> release = Mono.fromFuture(() -> request.release(holding), true);
        return workUnder(holding)
                .takeUntilOther(Mono.fromFuture(lost, true))
                .doOnNext(element -> holding.check())
                .doOnComplete(holding::check)
                .onErrorResume(failure -> release.then(Mono.error(failure)))
                .concatWith(release.flatMap(Mono::error));
    }

    private Flux<Object> workUnder(Holding holding) {
        List<Holding> holdings = new ArrayList<>(Enclosing.in(context));
        holdings.add(holding);
        invocation.call().setHoldings(holdings);
        return work(invocation, holdings, context);
    }

    private static Flux<Object> work(LaterInvocation invocation, List<Holding> holdings, ContextView context) {
        Holding own = holdings.get(holdings.size() - 1);
        Context inner = Context.of(context).put(Enclosing.class, new Enclosing(holdings));
        try {
            Publisher<?> work = (Publisher<?>) invocation.proceedWith(own);
            if (work == null) {
                return Flux.empty();
            }
            return Flux.<Object>from(work).contextWrite(outer -> withLease(outer.putAll(inner.readOnly()), own));
        } catch (Throwable failure) {
            return Flux.error(failure);
        }
    }

    /** A method whose lock has failed open must not take the lease of a method around it for its own. */
    private static Context withLease(Context context, Holding own) {
        return own.lease().isPresent() ? context.put(Lease.class, own.lease().get()) : context.delete(Lease.class);
    }
}
