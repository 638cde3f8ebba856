package io.leasehold.spring;

import java.lang.reflect.Method;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletionStage;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.env.Environment;

/** Sends each call of a {@link Locked} method through the class that fits its result and its thread. */
final class LockedAdvisor extends MethodAdvisor<LockedMethod> {
    LockedAdvisor(BeanFactory beans, Environment environment) {
        super(Locked.class, beans, environment);
    }

    @Override
    public int getOrder() {
        return ORDER;
    }

    @Override
    LockedMethod read(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        return LockedMethod.of(method, beanClass, placeholders);
    }

    @Override
    Optional<DatabaseUse> databaseUse(LockedMethod method) {
        return method.db();
    }

    @Override
    Object invoke(LockedMethod method, MethodInvocation invocation) throws Throwable {
        Supplier<LockRequest> request = () -> method.request(invocation.getArguments(), client(), properties());
        return switch (method.returns()) {
            case VALUE -> new LockedCall(request.get(), invocation).runOnThisThread();
            case FUTURE -> future(request.get(), invocation);
            case MONO, FLUX -> ReactiveCall.locked(method.returns(), request, new LaterInvocation(invocation));
        };
    }

    /** The method stays on its caller's thread, with that thread's transaction and user, wherever that may wait. */
    private static Object future(LockRequest request, MethodInvocation invocation) throws Throwable {
        if (!EventLoops.isCurrentThread() || Transactions.isActive()) {
            return new LockedCall(request, invocation).runUntilDone();
        }
        request.requireNotHeld();
        LaterInvocation later = new LaterInvocation(invocation);
        return AsyncCall.run(request, holding -> {
            later.call().setHoldings(List.of(holding));
            return (CompletionStage<?>) later.proceedWith(holding);
        });
    }
}
