package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.lang.reflect.Method;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import kotlin.Metadata;
import kotlin.coroutines.Continuation;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.mockito.Mockito;
import org.reactivestreams.Publisher;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.util.ReflectionUtils;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Declarations that would run unlocked or under the wrong name are found at the start. */
class DeclarationTest extends WithContext {
    @Metadata // Spring 6 looks for suspending functions only in Kotlin's classes.
    abstract static class Mistakes {
        @Locked("report")
        abstract void unquoted();

        @Locked("order:#id")
        abstract void unparsable(long id);

        @Locked("'order:' + id")
        abstract void noHash(long id);

        @Locked("'order:' + #ib")
        abstract void misspelt(long id);

        @Locked("'order:#id'")
        abstract void quotedVariable(long id);

        @Locked("'order:{id}'")
        abstract void template(long id);

        @Locked("@names.of(#id)")
        abstract void bean(long id);

        @Locked(value = "'x'", waitFor = "5")
        abstract void noUnit();

        @Locked(value = "'x'", ttl = "5ms")
        abstract void shortTtl();

        @Locked("'x'")
        abstract Publisher<String> publisher();

        @Locked("'x'")
        abstract Mono<Flux<String>> nested();

        @Locked("'x'")
        abstract Object suspends(Continuation<String> continuation);

        @Locked(value = "'x'", permits = "0")
        abstract void noPermits();

        @Locked(value = "'x'", permits = "2", read = true)
        abstract void twoForms();

        @Locked(value = "'x:' + #ids", each = "#ids")
        abstract void noElement(List<Long> ids);

        @Locked("'x:' + #each")
        abstract void noEach(List<Long> ids);

        @Locked(value = "'x'", skipIfBusy = true)
        abstract boolean skippedResult();

        @Locked("'x'")
        abstract Callable<String> callable();

        @Locked("'x'")
        abstract CompletableFuture<Stream<String>> futureStream();

        @Locked("'x'")
        final void isFinal() {
        }

        @Locked("'x'")
        static void isStatic() {
        }
    }

    static class Private {
        @Locked("'x'")
        private void hidden() {
        }
    }

    static class Plain {
        @Locked("'x'")
        public String name() {
            return CurrentLease.get().name();
        }
    }

    static class TooEarly {
        @Bean
        static BeanFactoryPostProcessor early(Plain plain) {
            return beans -> { };
        }
    }

    static class Scoped {
        @Bean
        @Scope(scopeName = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
        Plain plain() {
            return new Plain();
        }
    }

    @ParameterizedTest
    @CsvSource({"unquoted,single quotes", "unparsable,single quotes", "noHash,single quotes",
        "misspelt,no parameter ib", "quotedVariable,LH0587", "template,LH0587", "bean,no beans",
        "noUnit,with a unit", "shortTtl,100ms",
        "publisher,after the release", "nested,after the release", "suspends,returns mono",
        "noPermits,positive whole", "twoForms,only one of", "noElement,must use the element",
        "noEach,no parameter each", "skippedResult,an Optional",
        "callable,after the release", "futureStream,after the release",
        "isFinal,a final method", "isStatic,a static method"})
    void aMistakeIsExplained(String name, String explanation) {
        Method method = ReflectionUtils.findMethod(Mistakes.class, name, (Class<?>[]) null);
        assertThatThrownBy(() -> LockedMethod.of(method, Mistakes.class, text -> text))
                .hasMessageContainingAll("Mistakes." + name, explanation);
    }

    @Test
    void aClassWithoutParameterNamesNeedsPositions() throws Exception {
        Method compiledWithoutNames = Math.class.getMethod("abs", long.class);
        assertThatThrownBy(() -> new NameExpression("'n:' + #a", compiledWithoutNames))
                .hasMessageContaining("-parameters");
        assertThat(new NameExpression("'n:' + #p0", compiledWithoutNames).evaluate(new Object[] {7}))
                .isEqualTo("n:7");
    }

    @Test
    void aMethodThatNoProxyReachesFailsTheStart() {
        assertThat(failureOf(application(Private.class))).contains("Private.hidden", "a private method");
        assertThat(failureOf(application(Plain.class, TooEarly.class))).contains("it has no proxy");
        application(Scoped.class).run(context -> assertThat(context.getBean(Plain.class).name()).isEqualTo("x"));
    }

    @Test
    void aMockNeedsNoProxy() {
        assertThat(failureOf(application().withInitializer(
                context -> context.getBeanFactory().registerSingleton("mock", Mockito.mock(Plain.class))))).isEmpty();
    }
}
