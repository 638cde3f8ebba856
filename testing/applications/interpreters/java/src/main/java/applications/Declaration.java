package applications;

import java.lang.annotation.Annotation;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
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
 * generated bean with this one method:
 *
 * <pre>{@code ANNOTATIONS public RESULT run(String key, String lock, Callable body) throws Exception {
 *     return (RESULT) body.call();
 * }}</pre>
 */
record Declaration(List<Annotation> annotations, Type result) {
    private static final Class<?>[] PARAMETERS = {String.class, String.class, Callable.class};
    private static final Map<List<Object>, Object> BEANS = new ConcurrentHashMap<>();

    Object run(ApplicationContext context, String key, String lock, Callable<?> body) throws Exception {
        Object bean = BEANS.computeIfAbsent(List.of(this, context), absent -> createBean(context, generate()));
        try {
            return bean.getClass().getMethod("run", PARAMETERS).invoke(bean, key, lock, body);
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
    private Class<?> generate() {
        Method call = ReflectionUtils.findMethod(Callable.class, "call");
        Implementation code =
                MethodCall.invoke(call).onArgument(2).withAssigner(Assigner.DEFAULT, Assigner.Typing.DYNAMIC);
        return new ByteBuddy().subclass(Object.class)
                .name("applications.Service")
                .defineMethod("run", result, Visibility.PUBLIC).withParameters(PARAMETERS).throwing(Exception.class)
                .intercept(code)
                .annotateMethod(annotations)
                .make()
                .load(getClass().getClassLoader())
                .getLoaded();
    }
}
