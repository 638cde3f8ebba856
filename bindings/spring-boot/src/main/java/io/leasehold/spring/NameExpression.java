package io.leasehold.spring;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.core.ResolvableType;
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
import org.springframework.util.ObjectUtils;

/** The expression of a {@link Locked} method. It is parsed once, and arguments are only ever its variables. */
final class NameExpression {
    private static final String SPELLING =
            " Write text in single quotes and arguments with #, as in \"'order:' + #id\".";
    private static final String ELEMENT = "each";
    private static final String GAP = "\0";
    private static final SpelExpressionParser PARSER = new SpelExpressionParser();

    private final SpelExpression expression;
    private final Method method;
    /** The position of the argument for each variable that the expression uses. */
    private final Map<String, Integer> used = new HashMap<>();
    private final boolean looksLikeTemplate;

    /** Throws {@link IllegalArgumentException} for an expression that no call could evaluate as it was meant. */
    NameExpression(String text, Method method) {
        this(text, method, false);
    }

    private NameExpression(String text, Method method, boolean hasElement) {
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
        looksLikeTemplate = used.isEmpty() && variables.keySet().stream().anyMatch(name -> isTemplate(text, name));
    }

    /** Returns an expression that also has the variable {@code #each}, for {@link #evaluateEach}. */
    static NameExpression forEach(String text, Method method) {
        return new NameExpression(text, method, true);
    }

    /** Refuses fixed text such as {@code 'order:{id}'}, which was meant to differ between calls. */
    void refuseTemplate(String title) {
        if (looksLikeTemplate) {
            Reports.refuse("constant-name", Map.of("function", title, "name", expression.getExpressionString(),
                    "advice", "write arguments outside the quotes, as in \"'order:' + #id\""));
        }
    }

    /** Refuses a key or a name that adds two numbers, so that 1 and 2 give the same text as 2 and 1. */
    void refuseSum(String title) {
        new Sums(this::typeOfVariable).findIn(expression.getAST()).ifPresent(sum -> Reports.refuse("joined-arguments",
                Map.of("function", title, "sum", sum.toStringAST(), "example", "\"#user + ':' + #order\"")));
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

    /**
     * Returns what the expression has besides the names of its arguments. That is its fixed text with a gap for each
     * other part, or without fixed text, what it reads from the arguments.
     */
    String shape() {
        String shape = shape(expression.getAST());
        boolean hasFixedText = !shape.replace(GAP, "").isEmpty();
        return hasFixedText ? shape : expression.toStringAST().replaceAll("#\\w+", GAP);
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
        if (node instanceof Literal literal) {
            return String.valueOf(literal.getLiteralValue().getValue());
        }
        // A part such as 'refund:'.concat(#id) has fixed text of its own.
        String text = node.toStringAST();
        return text.contains("'") ? text.replaceAll("#\\w+", GAP) : GAP;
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
        }
    }

    private ResolvableType typeOfVariable(String name) {
        int index = used.get(name);
        return index < method.getParameterCount()
                ? ResolvableType.forMethodParameter(method, index) : ResolvableType.NONE;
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
    }
}
