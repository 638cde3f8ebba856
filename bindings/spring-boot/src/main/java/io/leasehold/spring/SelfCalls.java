package io.leasehold.spring;

import java.io.IOException;
import java.io.InputStream;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;
import org.springframework.core.BridgeMethodResolver;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Refuses a class or supertype that calls an annotated method through {@code this}, which bypasses the proxy. It lets a
 * call pass if that may have another target, may never happen, or may run under the same lock.
 */
final class SelfCalls extends ClassVisitor {
    private static final Log LOG = LogFactory.getLog(Locked.class);
    private static final Pattern QUOTED = Pattern.compile("'[^']*'");
    private static final Set<String> LOCKING_TYPES = Set.of("io/leasehold/LeaseLock", "io/leasehold/Job",
            "io/leasehold/IdempotentCall", "io/leasehold/ReentrantLeaseLock", "io/leasehold/spring/LeaseholdTemplate");

    private final Class<?> type;
    private final String internalName;
    /** The fixed text in the name of each locked method, by its name and descriptor. */
    private final Map<String, String> locked;
    /** The methods of the type, by their names and descriptors. */
    private final Map<String, Caller> callers = new LinkedHashMap<>();

    private SelfCalls(Class<?> type, Map<String, String> locked) {
        super(SpringAsmInfo.ASM_VERSION);
        this.type = type;
        this.locked = locked;
        internalName = Type.getInternalName(type);
    }

    static void refuse(Class<?> beanClass, Class<? extends Annotation> annotation, List<Method> lockedMethods) {
        if (lockedMethods.isEmpty()) {
            return;
        }
        Map<String, String> locked = new HashMap<>();
        // A generic superclass calls a method by the descriptor of its bridge.
        ReflectionUtils.doWithMethods(beanClass, method -> {
            Method bridged = BridgeMethodResolver.findBridgedMethod(method);
            if (lockedMethods.contains(bridged)) {
                String name = Declarations.annotations(bridged).get(annotation).getString("value");
                locked.putIfAbsent(signature(method), annotation == LockedJob.class ? name : fixedText(name));
            }
        });
        Set<Class<?>> types = new LinkedHashSet<>();
        addWithSupertypes(beanClass, types);
        Set<String> overridden = new HashSet<>();
        for (Class<?> type : types) {
            SelfCalls calls = new SelfCalls(type, locked);
            calls.read();
            calls.refuseUnlocked(annotation, overridden);
            Stream.of(type.getDeclaredMethods()).filter(method -> !method.isBridge() && !isAbstract(method))
                    .map(SelfCalls::signature).forEach(overridden::add);
        }
    }

    private void read() {
        try (InputStream file = type.getResourceAsStream(ClassUtils.getClassFileName(type))) {
            new ClassReader(file).accept(this, ClassReader.SKIP_DEBUG);
        } catch (IOException | IllegalArgumentException unreadable) {
            LOG.debug("cannot look for calls through `this` in " + type.getName(), unreadable);
        }
    }

    /** A private method or a lambda runs under the lock of the method that calls it. */
    private void refuseUnlocked(Class<? extends Annotation> annotation, Set<String> overridden) {
        callers.forEach((signature, caller) -> {
            if (!caller.isPrivate && !overridden.contains(signature)) {
                caller.findUnlocked(locked.get(signature), new HashSet<>()).ifPresent(method ->
                        Reports.refuse("work-without-lock", Map.of(
                                "function", "the @" + annotation.getSimpleName() + " method " + nameOf(method),
                                "cause", type.getName() + "." + nameOf(signature) + " calls it through `this`",
                                "advice", "move that method to another bean; if this call needs no lock, let both"
                                        + " call a method without the annotation")));
            }
        });
    }

    /** Two methods may read the same name from different arguments, such as an order and its id. */
    private static String fixedText(String expression) {
        return QUOTED.matcher(expression).results().map(MatchResult::group).collect(Collectors.joining());
    }

    private static String signature(Method method) {
        return method.getName() + Type.getMethodDescriptor(method);
    }

    private static String nameOf(String signature) {
        return signature.substring(0, signature.indexOf('('));
    }

    private static boolean isAbstract(Method method) {
        return Modifier.isAbstract(method.getModifiers());
    }

    private static void addWithSupertypes(Class<?> type, Set<Class<?>> types) {
        if (type != null && type != Object.class && types.add(type)) {
            addWithSupertypes(type.getSuperclass(), types);
            Arrays.stream(type.getInterfaces()).forEach(parent -> addWithSupertypes(parent, types));
        }
    }

    @Override
    public MethodVisitor visitMethod(int access, String name, String descriptor, String signature, String[] thrown) {
        if ((access & (Opcodes.ACC_BRIDGE | Opcodes.ACC_STATIC)) != 0) {
            return null;
        }
        Caller caller = new Caller((access & Opcodes.ACC_PRIVATE) != 0, descriptor);
        callers.put(name + descriptor, caller);
        return caller;
    }

    /** A method can only be calling {@code this} if it gets no other value of its class from anywhere. */
    private final class Caller extends MethodVisitor {
        private final boolean isPrivate;
        private final Set<String> called = new LinkedHashSet<>();
        private boolean hasOtherInstance;
        private boolean takesLock;

        Caller(boolean isPrivate, String descriptor) {
            super(SpringAsmInfo.ASM_VERSION);
            this.isPrivate = isPrivate;
            receives(descriptor);
        }

        @Override
        public void visitFieldInsn(int opcode, String owner, String field, String descriptor) {
            receives(descriptor);
        }

        @Override
        public void visitTypeInsn(int opcode, String operand) {
            hasOtherInstance |= operand.equals(internalName);
        }

        @Override
        public void visitMethodInsn(int opcode, String owner, String method, String descriptor, boolean isInterface) {
            receives(descriptor.substring(descriptor.indexOf(')')));
            takesLock |= LOCKING_TYPES.contains(owner);
            // A call through `super` names the superclass.
            calls(opcode == Opcodes.INVOKESPECIAL ? internalName : owner, method, descriptor);
        }

        @Override
        public void visitInvokeDynamicInsn(String method, String descriptor, Handle bootstrap, Object... arguments) {
            // A method reference that captures no instance, such as Orders::ship, gets one later.
            for (Object argument : arguments) {
                if (argument instanceof Handle target && descriptor.startsWith("(L" + internalName + ";")) {
                    calls(internalName, target.getName(), target.getDesc());
                }
            }
        }

        /** Returns a method that this one reaches, and whose lock is not {@code held}, which may be {@code null}. */
        Optional<String> findUnlocked(String held, Set<Caller> visited) {
            if (hasOtherInstance || takesLock || !visited.add(this)) {
                return Optional.empty();
            }
            for (String method : called) {
                if (locked.containsKey(method) && !locked.get(method).equals(held)) {
                    return Optional.of(method);
                }
            }
            return called.stream().map(callers::get).filter(next -> next != null && next.isPrivate)
                    .flatMap(next -> next.findUnlocked(held, visited).stream()).findFirst();
        }

        private void receives(String descriptor) {
            hasOtherInstance |= descriptor.contains("L" + internalName + ";");
        }

        private void calls(String owner, String method, String descriptor) {
            if (owner.equals(internalName)) {
                called.add(method + descriptor);
            }
        }
    }
}
