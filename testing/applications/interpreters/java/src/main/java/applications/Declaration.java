package applications;

import java.lang.annotation.Annotation;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.description.modifier.Visibility;
import net.bytebuddy.implementation.Implementation;
import net.bytebuddy.implementation.MethodCall;
import net.bytebuddy.implementation.bytecode.assign.Assigner;
import org.springframework.aop.framework.autoproxy.AbstractAutoProxyCreator;
import org.springframework.context.ApplicationContext;
import org.springframework.util.ReflectionUtils;

/**
 * An annotated method of the Spring application. There are too many combinations to write down, so each gets a
 * generated bean with this one method, which has a text parameter for each name:
 *
 * <pre>{@code ANNOTATIONS public RESULT run(String key, String lock) throws EXCEPTIONS {
 *     return (RESULT) Declaration.runBody();
 * }}</pre>
 */
public record Declaration(List<Annotation> annotations, Type result, List<Type> exceptions) {
    private static final Map<List<Object>, Object> BEANS = new ConcurrentHashMap<>();
    /** The body is not an argument, because a scheduled method has none. */
    private static final ThreadLocal<Callable<?>> NEXT_BODY = new ThreadLocal<>();

    public static Object runBody() throws Exception {
        return NEXT_BODY.get().call();
    }

    Object run(ApplicationContext context, Callable<?> body, String... names) throws Exception {
        Class<?>[] parameters = Collections.nCopies(names.length, String.class).toArray(Class<?>[]::new);
        Object bean = BEANS.computeIfAbsent(
                List.of(this, context, names.length), absent -> createBean(context, generate(parameters)));
        NEXT_BODY.set(body);
        try {
            return bean.getClass().getMethod("run", parameters).invoke(bean, (Object[]) names);
        } catch (InvocationTargetException wrapper) {
            ReflectionUtils.rethrowException(wrapper.getCause());
            throw wrapper;
        }
    }

    private static synchronized Object createBean(ApplicationContext context, Class<?> type) {
        context.getBean(AbstractAutoProxyCreator.class).setProxyClassLoader(type.getClassLoader());
        return context.getAutowireCapableBeanFactory().createBean(type);
    }

    /** Each class has its own loader and the same name, because Leasehold warns if two methods use the same keys. */
    private Class<?> generate(Class<?>[] parameters) {
        Method call = ReflectionUtils.findMethod(Declaration.class, "runBody");
        Implementation code = MethodCall.invoke(call).withAssigner(Assigner.DEFAULT, Assigner.Typing.DYNAMIC);
        return new ByteBuddy().subclass(Object.class)
                .name("applications.Service")
                .defineMethod("run", result, Visibility.PUBLIC).withParameters(parameters).throwing(exceptions)
                .intercept(code)
                .annotateMethod(annotations)
                .make()
                .load(getClass().getClassLoader())
                .getLoaded();
    }
}
