package io.leasehold.spring;

import java.io.IOException;
import java.io.InputStream;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;
import org.springframework.util.ClassUtils;

/** Warns of a class that calls its own annotated method through {@code this}, which bypasses the proxy. */
final class SelfCalls extends ClassVisitor {
    private static final Log LOG = LogFactory.getLog(Locked.class);

    private final Class<?> type;
    private final String annotationName;
    private final String internalName;
    /** The expression of each locked method, by its name and descriptor. */
    private final Map<String, String> locked;

    private SelfCalls(Class<?> type, Class<? extends Annotation> annotation, List<Method> methods) {
        super(SpringAsmInfo.ASM_VERSION);
        this.type = type;
        annotationName = annotation.getSimpleName();
        internalName = Type.getInternalName(type);
        locked = methods.stream().collect(Collectors.toMap(
                method -> method.getName() + Type.getMethodDescriptor(method),
                method -> Declarations.annotations(method).get(annotation).getString("value"),
                (first, second) -> first));
    }

    static void warn(Class<?> type, Class<? extends Annotation> annotation, List<Method> lockedMethods) {
        if (lockedMethods.isEmpty()) {
            return;
        }
        try (InputStream file = type.getResourceAsStream(ClassUtils.getClassFileName(type))) {
            new ClassReader(file).accept(new SelfCalls(type, annotation, lockedMethods), ClassReader.SKIP_DEBUG);
        } catch (IOException | IllegalArgumentException unreadable) {
            LOG.debug("cannot look for calls through `this` in " + type.getName(), unreadable);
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
            calls(owner, method, descriptor);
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
                called.forEach(method -> LOG.warn(type.getName() + "." + name + " calls the @" + annotationName
                        + " method " + method + " through `this`, which takes no lock."
                        + " Move that method to another bean."));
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
