package io.leasehold;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;

/** A future that tells its subclass when a simple stage is added, and when the code of one is about to run. */
abstract class ObservedFuture<T> extends CompletableFuture<T> {
    /** Adds a stage by calling {@code add}, and returns it. */
    abstract <U> CompletableFuture<U> attach(Supplier<CompletableFuture<U>> add);

    /** Is called before code learns of the result. If it throws, that code does not run. */
    abstract void receive();

    /** Runs an action after the completion, without a call of {@link #attach} or {@link #receive}. */
    final void whenEnded(Runnable action) {
        super.whenComplete((result, error) -> action.run());
    }

    @Override
    public <U> CompletableFuture<U> thenApply(Function<? super T, ? extends U> code) {
        return attach(() -> super.thenApply(applying(code)));
    }

    @Override
    public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> code) {
        return attach(() -> super.thenApplyAsync(applying(code)));
    }

    @Override
    public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> code, Executor executor) {
        return attach(() -> super.thenApplyAsync(applying(code), executor));
    }

    @Override
    public <U> CompletableFuture<U> thenCompose(Function<? super T, ? extends CompletionStage<U>> code) {
        return attach(() -> super.thenCompose(applying(code)));
    }

    @Override
    public <U> CompletableFuture<U> thenComposeAsync(Function<? super T, ? extends CompletionStage<U>> code) {
        return attach(() -> super.thenComposeAsync(applying(code)));
    }

    @Override
    public <U> CompletableFuture<U> thenComposeAsync(
            Function<? super T, ? extends CompletionStage<U>> code, Executor executor) {
        return attach(() -> super.thenComposeAsync(applying(code), executor));
    }

    @Override
    public CompletableFuture<Void> thenAccept(Consumer<? super T> code) {
        return attach(() -> super.thenAccept(accepting(code)));
    }

    @Override
    public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> code) {
        return attach(() -> super.thenAcceptAsync(accepting(code)));
    }

    @Override
    public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> code, Executor executor) {
        return attach(() -> super.thenAcceptAsync(accepting(code), executor));
    }

    @Override
    public CompletableFuture<Void> thenRun(Runnable code) {
        return attach(() -> super.thenRun(running(code)));
    }

    @Override
    public CompletableFuture<Void> thenRunAsync(Runnable code) {
        return attach(() -> super.thenRunAsync(running(code)));
    }

    @Override
    public CompletableFuture<Void> thenRunAsync(Runnable code, Executor executor) {
        return attach(() -> super.thenRunAsync(running(code), executor));
    }

    @Override
    public <U> CompletableFuture<U> handle(BiFunction<? super T, Throwable, ? extends U> code) {
        return attach(() -> super.handle(handling(code)));
    }

    @Override
    public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> code) {
        return attach(() -> super.handleAsync(handling(code)));
    }

    @Override
    public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> code, Executor executor) {
        return attach(() -> super.handleAsync(handling(code), executor));
    }

    @Override
    public CompletableFuture<T> whenComplete(BiConsumer<? super T, ? super Throwable> code) {
        return attach(() -> super.whenComplete(observing(code)));
    }

    @Override
    public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> code) {
        return attach(() -> super.whenCompleteAsync(observing(code)));
    }

    @Override
    public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> code, Executor executor) {
        return attach(() -> super.whenCompleteAsync(observing(code), executor));
    }

    private <U> Function<T, U> applying(Function<? super T, ? extends U> code) {
        Objects.requireNonNull(code);
        return result -> {
            receive();
            return code.apply(result);
        };
    }

    private Consumer<T> accepting(Consumer<? super T> code) {
        Consumer<T> first = result -> receive();
        return first.andThen(code);
    }

    private Runnable running(Runnable code) {
        Objects.requireNonNull(code);
        return () -> {
            receive();
            code.run();
        };
    }

    private <U> BiFunction<T, Throwable, U> handling(BiFunction<? super T, Throwable, ? extends U> code) {
        Objects.requireNonNull(code);
        return (result, error) -> {
            receiveUnless(error);
            return code.apply(result, error);
        };
    }

    private BiConsumer<T, Throwable> observing(BiConsumer<? super T, ? super Throwable> code) {
        BiConsumer<T, Throwable> first = (result, error) -> receiveUnless(error);
        return first.andThen(code);
    }

    private void receiveUnless(Throwable error) {
        if (error == null) {
            receive();
        }
    }
}
