package io.leasehold.spring;

import io.leasehold.Mistakes;
import io.leasehold.Mistakes.Moment;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.expression.EvaluationContext;
import org.springframework.expression.ParseException;
import org.springframework.expression.spel.ExpressionState;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.BeanReference;
import org.springframework.expression.spel.ast.CompoundExpression;
import org.springframework.expression.spel.ast.ConstructorReference;
import org.springframework.expression.spel.ast.Elvis;
import org.springframework.expression.spel.ast.Literal;
import org.springframework.expression.spel.ast.MethodReference;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.PropertyOrFieldReference;
import org.springframework.expression.spel.ast.Ternary;
import org.springframework.expression.spel.ast.TypeReference;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.expression.spel.standard.SpelExpression;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.expression.spel.support.SimpleEvaluationContext;
import org.springframework.util.ClassUtils;
import org.springframework.util.ObjectUtils;

/** The expression of a {@link Locked} method. It is parsed once, and arguments are only ever its variables. */
final class NameExpression {
    private static final String SPELLING =
            " Write text in single quotes and arguments with #, as in \"'order:' + #id\".";
    private static final String ELEMENT = "each";
    private static final SpelExpressionParser PARSER = new SpelExpressionParser();

    private final SpelExpression expression;
    private final Method method;
    private final boolean isStrict;
    /** The position of the argument for each variable that the expression uses. */
    private final Map<String, Integer> used = new HashMap<>();

    /** Throws {@link IllegalArgumentException} for an expression that no call could evaluate as it was meant. */
    NameExpression(String text, Method method, boolean isStrict) {
        this(text, method, isStrict, false);
    }

    private NameExpression(String text, Method method, boolean isStrict, boolean hasElement) {
        this.isStrict = isStrict;
        this.method = method;
        try {
            expression = PARSER.parseRaw(text);
        } catch (ParseException error) {
            throw new IllegalArgumentException("the name is not an expression." + SPELLING, error);
        }
        String[] names = new DefaultParameterNameDiscoverer().getParameterNames(method);
        Map<String, Integer> variables = new HashMap<>();
        for (int index = 0; index < method.getParameterCount(); index++) {
            variables.putIfAbsent("p" + index, index);
            variables.putIfAbsent("a" + index, index);
            if (names != null) {
                variables.put(names[index], index);
            }
        }
        if (hasElement) {
            variables.put(ELEMENT, method.getParameterCount());
        }
        check(expression.getAST(), false, variables, names != null);
        if (hasElement && !used.containsKey(ELEMENT)) {
            throw new IllegalArgumentException("with each, the name must use the element, as in \"'order:' + #each\".");
        }
        if (used.isEmpty() && variables.keySet().stream().anyMatch(name -> isTemplate(text, name))) {
            throw new IllegalArgumentException("the name is constant, so all calls would share one lock." + SPELLING);
        }
    }

    /** Returns an expression that also has the variable {@code #each}, for {@link #evaluateEach}. */
    static NameExpression forEach(String text, Method method, boolean isStrict) {
        return new NameExpression(text, method, isStrict, true);
    }

    String evaluate(Object[] arguments) {
        return NameText.of(value(arguments));
    }

    /** Returns the values that the expression joins into its text, or else its one value. */
    List<Object> parts(Object[] arguments) {
        List<Object> parts = new ArrayList<>();
        addParts(expression.getAST(), new ExpressionState(context(arguments)), parts);
        return parts;
    }

    /** Returns the expression's fixed text, with a gap for each part that depends on the arguments. */
    String shape() {
        return shape(expression.getAST());
    }

    /** Returns the distinct names for the elements of another expression's value. */
    Set<String> evaluateEach(Object[] arguments, NameExpression elements) {
        Object value = elements.value(arguments);
        if (!(value instanceof Collection) && !ObjectUtils.isArray(value)) {
            throw new IllegalArgumentException("each needs a collection or an array, such as #ids or {#from, #to}.");
        }
        Set<String> names = new TreeSet<>();
        Object[] variables = Arrays.copyOf(arguments, arguments.length + 1);
        for (Object element : value instanceof Collection<?> all ? all.toArray() : ObjectUtils.toObjectArray(value)) {
            variables[arguments.length] = element;
            names.add(evaluate(variables));
        }
        if (names.isEmpty()) {
            throw new IllegalArgumentException("each is empty, so there is nothing to lock. Do not call the method.");
        }
        return names;
    }

    private static String shape(SpelNode node) {
        if (node instanceof OpPlus && node.getChildCount() == 2) {
            return shape(node.getChild(0)) + shape(node.getChild(1));
        }
        return node instanceof Literal literal ? String.valueOf(literal.getLiteralValue().getValue()) : "\0";
    }

    private static void addParts(SpelNode node, ExpressionState state, List<Object> parts) {
        Object value = node.getValue(state);
        if (node instanceof OpPlus && value instanceof String) {
            addParts(node.getChild(0), state, parts);
            addParts(node.getChild(1), state, parts);
        } else {
            parts.add(value);
        }
    }

    private EvaluationContext context(Object[] arguments) {
        EvaluationContext context = SimpleEvaluationContext.forReadOnlyDataBinding().withInstanceMethods().build();
        used.forEach((name, index) -> context.setVariable(name, arguments[index]));
        return context;
    }

    private Object value(Object[] arguments) {
        EvaluationContext context = context(arguments);
        checkOperands(expression.getAST(), new ExpressionState(context));
        return expression.getValue(context);
    }

    /** SpEL would concatenate anything, and write "null" for null. A branch that is not taken may have any value. */
    private void checkOperands(SpelNode node, ExpressionState state) {
        if (node instanceof Ternary) {
            checkOperands(node.getChild(Boolean.TRUE.equals(node.getChild(0).getValue(state)) ? 1 : 2), state);
        } else if (node instanceof Elvis) {
            checkOperands(node.getChild(ObjectUtils.isEmpty(node.getChild(0).getValue(state)) ? 1 : 0), state);
        } else {
            for (int index = 0; index < node.getChildCount(); index++) {
                checkOperands(node.getChild(index), state);
                if (node instanceof OpPlus && !(node.getChild(index) instanceof OpPlus)) {
                    NameText.of(node.getChild(index).getValue(state));
                }
            }
            if (joinsTwoValues(node) && node.getValue(state) instanceof Number) {
                warnOfSum(node);
            }
        }
    }

    /** A sum with a constant, such as {@code #page + 1}, is still different for each argument. */
    private static boolean joinsTwoValues(SpelNode node) {
        return node instanceof OpPlus && node.getChildCount() == 2
                && !(node.getChild(0) instanceof Literal) && !(node.getChild(1) instanceof Literal);
    }

    private boolean isNumericParameter(SpelNode node) {
        Integer index = node instanceof VariableReference ? used.get(node.toStringAST().substring(1)) : null;
        return index != null && index < method.getParameterCount()
                && ClassUtils.isAssignable(Number.class,
                        ClassUtils.resolvePrimitiveIfNecessary(method.getParameterTypes()[index]));
    }

    private void warnOfSum(SpelNode sum) {
        String function = ClassUtils.getQualifiedMethodName(method);
        Map<String, String> details =
                Map.of("function", function, "sum", sum.toStringAST(), "example", "\"#user + ':' + #order\"");
        Mistakes.report("joined-arguments", Moment.BEFORE, isStrict, function, details)
                .ifPresent(LogFactory.getLog(Locked.class)::warn);
    }

    private static boolean isTemplate(String text, String variable) {
        return text.contains("#" + variable) || text.contains("{" + variable + "}")
                || text.contains("{" + variable + ".");
    }

    /** SpEL reads an unknown variable as null, and would report the other mistakes only at the first call. */
    private void check(SpelNode node, boolean followsDot, Map<String, Integer> variables, boolean hasNames) {
        if (node instanceof VariableReference) {
            String name = node.toStringAST().substring(1);
            if (!variables.containsKey(name)) {
                throw new IllegalArgumentException(hasNames ? "the method has no parameter " + name + "."
                        : "the class has no parameter names. Compile it with -parameters, or write #p0 for the first.");
            }
            used.put(name, variables.get(name));
        } else if (!followsDot && (node instanceof PropertyOrFieldReference || node instanceof MethodReference)) {
            throw new IllegalArgumentException(node.toStringAST() + " is neither text nor an argument." + SPELLING);
        } else if (node instanceof BeanReference || node instanceof TypeReference
                || node instanceof ConstructorReference) {
            throw new IllegalArgumentException("the name can use arguments, but no beans or classes.");
        }
        for (int index = 0; index < node.getChildCount(); index++) {
            check(node.getChild(index), node instanceof CompoundExpression && index > 0, variables, hasNames);
        }
        if (joinsTwoValues(node) && isNumericParameter(node.getChild(0)) && isNumericParameter(node.getChild(1))) {
            warnOfSum(node);
        }
    }
}
