package io.leasehold.spring;

import org.springframework.util.ClassUtils;

/** Recognises the beans that a test has replaced with Mockito, which is not a dependency. */
final class Mocks {
    private Mocks() {
    }

    /** Returns whether the bean is a mock or a spy. */
    static boolean isMock(Object bean) {
        return ask("isMock", bean);
    }

    static boolean isSpy(Object bean) {
        return ask("isSpy", bean);
    }

    private static boolean ask(String question, Object bean) {
        try {
            Class<?> mockito =
                    ClassUtils.forName("org.mockito.internal.util.MockUtil", bean.getClass().getClassLoader());
            return (Boolean) mockito.getMethod(question, Object.class).invoke(null, bean);
        } catch (ReflectiveOperationException withoutMockito) {
            return false;
        }
    }
}
