package io.leasehold.spring;

import io.leasehold.Lease;

/** Finds the application's code on this thread's stack, for the text of a message. */
final class Callers {
    private Callers() {
    }

    /** Returns the application's line of code that this thread is running. */
    static String place() {
        return StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames
                .filter(frame -> isApplication(frame.getDeclaringClass())).findFirst().map(Object::toString)
                .orElse("an unknown place"));
    }

    private static boolean isApplication(Class<?> type) {
        return type.getProtectionDomain() != Lease.class.getProtectionDomain()
                && type.getProtectionDomain() != Callers.class.getProtectionDomain()
                && !type.getName().matches("(java|jdk|org\\.springframework|net\\.javacrumbs)\\..*")
                && !type.getName().contains("$$SpringCGLIB");
    }
}
