package io.leasehold.spring;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.Map;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/** An object of a library that the starter is not compiled with. It has no text, because it may have secrets. */
final class Reflected {
    private final Object target;

    Reflected(Object target) {
        this.target = target;
    }

    /** Calls a method without arguments. */
    Object call(String name) {
        Method method = ReflectionUtils.findMethod(target.getClass(), name);
        Assert.state(method != null, () -> target.getClass().getName() + " has no method " + name);
        ReflectionUtils.makeAccessible(method);
        return ReflectionUtils.invokeMethod(method, target);
    }

    /** Returns a field's value, or {@code null} if this version of the library does not have the field. */
    Object field(String name) {
        Field field = ReflectionUtils.findField(target.getClass(), name);
        if (field == null) {
            return null;
        }
        ReflectionUtils.makeAccessible(field);
        return ReflectionUtils.getField(field, target);
    }

    /** Like {@link #field}, for a field that a check relies on and that is never {@code null}. It throws otherwise. */
    Object fieldOfSpring(String name) {
        Object value = field(name);
        if (value == null) {
            String hook = "field " + name + " in " + target.getClass().getName();
            Reports.refuse("missing-hook", Map.of("framework", "Spring", "hook", hook));
        }
        return value;
    }

    /** Sets a field that {@link #field} has found. */
    void setField(String name, Object value) {
        Field field = ReflectionUtils.findField(target.getClass(), name);
        ReflectionUtils.makeAccessible(field);
        ReflectionUtils.setField(field, target, value);
    }
}
