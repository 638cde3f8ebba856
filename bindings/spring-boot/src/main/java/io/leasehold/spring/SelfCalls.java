package io.leasehold.spring;

import java.io.IOException;
import java.io.InputStream;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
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

/** Warns of a class or supertype that calls an annotated method through {@code this}, which bypasses the proxy. */
final class SelfCalls extends ClassVisitor {
    private static final Log LOG = LogFactory.getLog(Locked.class);

    private final Class<?> type;
    private final String annotationName;
    private final String internalName;
    private final boolean isStrict;
    /** The expression of each locked method, by its name and descriptor. */
    private final Map<String, String> locked;

    private SelfCalls(
            Class<?> type, Class<? extends Annotation> annotation, Map<String, String> locked, boolean isStrict) {
        super(SpringAsmInfo.ASM_VERSION);
        this.type = type;
        this.locked = locked;
        this.isStrict = isStrict;
        annotationName = annotation.getSimpleName();
        internalName = Type.getInternalName(type);
    }

    static void warn(
            Class<?> beanClass, Class<? extends Annotation> annotation, List<Method> lockedMethods, boolean isStrict) {
        if (lockedMethods.isEmpty()) {
            return;
        }
        Map<String, String> locked = new HashMap<>();
        // A generic superclass calls a method by the descriptor of its bridge.
        ReflectionUtils.doWithMethods(beanClass, method -> {
            Method bridged = BridgeMethodResolver.findBridgedMethod(method);
            if (lockedMethods.contains(bridged)) {
                locked.putIfAbsent(method.getName() + Type.getMethodDescriptor(method),
                        Declarations.annotations(bridged).get(annotation).getString("value"));
            }
        });
        Set<Class<?>> types = new LinkedHashSet<>();
        addWithSupertypes(beanClass, types);
        for (Class<?> type : types) {
            try (InputStream file = type.getResourceAsStream(ClassUtils.getClassFileName(type))) {
                SelfCalls visitor = new SelfCalls(type, annotation, locked, isStrict);
                new ClassReader(file).accept(visitor, ClassReader.SKIP_DEBUG);
            } catch (IOException | IllegalArgumentException unreadable) {
                LOG.debug("cannot look for calls through `this` in " + type.getName(), unreadable);
            }
        }
    }

    private static void addWithSupertypes(Class<?> type, Set<Class<?>> types) {
        if (type != null && type != Object.class && types.add(type)) {
            addWithSupertypes(type.getSuperclass(), types);
            Arrays.stream(type.getInterfaces()).forEach(parent -> addWithSupertypes(parent, types));
        }
    }

    @Override
    public MethodVisitor visitMethod(int access, String name, String descriptor, String signature, String[] thrown) {
        return (access & (Opcodes.ACC_BRIDGE | Opcodes.ACC_STATIC)) == 0 ? new Caller(name, descriptor) : null;
    }

    /** A method can only be calling {@code this} if it gets no other value of its class from anywhere. */
    private final class Caller extends MethodVisitor {
        private final String name;
        private final String ownLock;
        private final Set<String> called = new HashSet<>();
        private boolean hasOtherInstance;

        Caller(String name, String descriptor) {
            super(SpringAsmInfo.ASM_VERSION);
            this.name = name;
            ownLock = locked.get(name + descriptor);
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
            // A call through `super` names the superclass.
            calls(opcode == Opcodes.INVOKESPECIAL ? internalName : owner, method, descriptor);
        }

        @Override
        public void visitInvokeDynamicInsn(String method, String descriptor, Handle bootstrap, Object... arguments) {
            // A method reference that captures no instance, such as Orders::ship, gets one later.
            for (Object argument : arguments) {
                if (argument instanceof Handle target && descriptor.startsWith("(L")) {
                    calls(target.getOwner(), target.getName(), target.getDesc());
                }
            }
        }

        @Override
        public void visitEnd() {
            if (!hasOtherInstance) {
                called.forEach(method -> Reports.ofDeclaration(Locked.class, "work-without-lock", isStrict, Map.of(
                        "function", "the @" + annotationName + " method " + method,
                        "cause", type.getName() + "." + name + " calls it through `this`",
                        "advice", "move that method to another bean")));
            }
        }

        private void receives(String descriptor) {
            hasOtherInstance |= descriptor.contains("L" + internalName + ";");
        }

        private void calls(String owner, String method, String descriptor) {
            String lock = locked.get(method + descriptor);
            if (owner.equals(internalName) && lock != null && !lock.equals(ownLock)) {
                called.add(method);
            }
        }
    }
}
