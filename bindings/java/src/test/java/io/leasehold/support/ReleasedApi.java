package io.leasehold.support;

import java.io.IOException;
import java.lang.annotation.Retention;
import java.lang.annotation.Target;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Lists what a program can rely on in the public classes, one fact on each line. */
public final class ReleasedApi {
    private ReleasedApi() {
    }

    /** Prints the facts of the class files in a directory, which must also be on the class path. */
    public static void main(String[] args) throws IOException, ClassNotFoundException {
        facts(Path.of(args[0])).forEach(System.out::println);
    }

    /** Returns the facts of the class files in a directory. */
    public static Set<String> facts(Path classes) throws IOException, ClassNotFoundException {
        Set<String> facts = new TreeSet<>();
        try (Stream<Path> files = Files.walk(classes)) {
            for (Path file : files.filter(path -> path.toString().endsWith(".class")).toList()) {
                String name = classes.relativize(file).toString().replace(".class", "").replace('/', '.');
                Class<?> type = Class.forName(name, false, ReleasedApi.class.getClassLoader());
                if (isPublic(type)) {
                    describe(type).forEach(fact -> facts.add(shorten(name + ": " + fact)));
                }
            }
        }
        return facts;
    }

    private static Set<String> describe(Class<?> type) {
        Set<String> facts = new TreeSet<>();
        String kind = type.isInterface() ? "interface" : "class";
        facts.add(kind + " with " + type.getTypeParameters().length + " type parameters");
        supertypes(type).filter(ReleasedApi::isPublic).forEach(parent -> facts.add("is a " + parent.getName()));
        // An addition to one of these lists breaks a switch, a pattern or an implementation.
        if (type.isEnum()) {
            facts.add("has only " + List.of(type.getEnumConstants()));
        } else if (type.isRecord()) {
            facts.add("has only " + List.of(type.getRecordComponents()));
        } else if (type.isAnnotation()) {
            facts.addAll(describeAnnotation(type));
        } else if (type.isSealed()) {
            facts.add("permits only " + Stream.of(type.getPermittedSubclasses()).map(Class::getName).sorted().toList());
        } else if (type.isInterface() || !Modifier.isFinal(type.getModifiers()) && type.getConstructors().length > 0) {
            Stream<Method> open = Stream.of(type.getMethods()).filter(each -> Modifier.isAbstract(each.getModifiers()));
            facts.add("subtypes implement only " + open.map(Method::getName).sorted().toList());
        }
        Stream.of(type.getConstructors()).forEach(constructor -> facts.add("new" + signature(constructor)));
        for (Field field : type.getFields()) {
            facts.add(member(field, field.getGenericType()));
        }
        for (Method method : type.getMethods()) {
            if (method.getDeclaringClass().getName().startsWith("io.leasehold.")) {
                facts.add(member(method, method.getGenericReturnType()) + signature(method));
            }
        }
        return facts;
    }

    private static Set<String> describeAnnotation(Class<?> type) {
        Set<String> facts = new TreeSet<>();
        Set<String> required = new TreeSet<>();
        for (Method element : type.getDeclaredMethods()) {
            if (element.getDefaultValue() == null) {
                required.add(element.getName());
            } else {
                facts.add(element.getName() + " defaults to \"" + element.getDefaultValue() + "\"");
            }
        }
        facts.add("requires only " + required);
        for (Target target : type.getAnnotationsByType(Target.class)) {
            Stream.of(target.value()).forEach(place -> facts.add("applies to " + place));
        }
        for (Retention retention : type.getAnnotationsByType(Retention.class)) {
            facts.add("has the retention " + retention.value());
        }
        return facts;
    }

    private static boolean isPublic(Class<?> type) {
        return type == null || Modifier.isPublic(type.getModifiers()) && isPublic(type.getEnclosingClass());
    }

    private static Stream<Class<?>> supertypes(Class<?> type) {
        return Stream.<Class<?>>concat(Stream.ofNullable(type.getSuperclass()), Arrays.stream(type.getInterfaces()))
            .filter(parent -> parent != Object.class)
            .flatMap(parent -> Stream.concat(Stream.of(parent), supertypes(parent)));
    }

    private static String member(Member member, Type type) {
        String prefix = Modifier.isStatic(member.getModifiers()) ? "static " : "";
        return prefix + type.getTypeName() + " " + member.getName();
    }

    private static String signature(Executable executable) {
        String thrown = names(executable.getGenericExceptionTypes());
        return "(" + names(executable.getGenericParameterTypes()) + (executable.isVarArgs() ? "...)" : ")")
            + (thrown.isEmpty() ? "" : " throws " + thrown);
    }

    private static String names(Type[] types) {
        return Stream.of(types).map(Type::getTypeName).collect(Collectors.joining(", "));
    }

    private static String shorten(String fact) {
        return fact.replace("io.leasehold.", "").replace("java.lang.", "");
    }
}
