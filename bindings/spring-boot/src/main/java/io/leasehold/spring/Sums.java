package io.leasehold.spring;

import java.util.Optional;
import java.util.function.Function;
import org.springframework.core.ResolvableType;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.CompoundExpression;
import org.springframework.expression.spel.ast.Literal;
import org.springframework.expression.spel.ast.MethodReference;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.PropertyOrFieldReference;
import org.springframework.expression.spel.ast.Ternary;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.StringUtils;

/** Finds a {@code +} that adds two arguments where it was meant to join them. It goes by their declared types. */
final class Sums {
    private final Function<String, ResolvableType> variables;

    Sums(Function<String, ResolvableType> variables) {
        this.variables = variables;
    }

    /** Looks only at what becomes a part of the text. A sum in an index or a condition is meant as one. */
    Optional<SpelNode> findIn(SpelNode node) {
        if (node instanceof Ternary) {
            return findIn(node.getChild(1)).or(() -> findIn(node.getChild(2)));
        }
        if (!isPlus(node)) {
            return Optional.empty();
        }
        SpelNode left = node.getChild(0);
        SpelNode right = node.getChild(1);
        // A sum with a constant, such as #page + 1, is still different for each argument.
        if (isNumber(node) && !(left instanceof Literal) && !(right instanceof Literal)) {
            return Optional.of(node);
        }
        return findIn(left).or(() -> findIn(right));
    }

    private boolean isNumber(SpelNode node) {
        if (isPlus(node)) {
            return isNumber(node.getChild(0)) && isNumber(node.getChild(1));
        }
        return Number.class.isAssignableFrom(ClassUtils.resolvePrimitiveIfNecessary(typeOf(node).toClass()));
    }

    private ResolvableType typeOf(SpelNode node) {
        if (node instanceof Literal literal) {
            return ResolvableType.forInstance(literal.getLiteralValue().getValue());
        }
        if (node instanceof VariableReference) {
            return variables.apply(node.toStringAST().substring(1));
        }
        if (!(node instanceof CompoundExpression)) {
            return ResolvableType.NONE;
        }
        ResolvableType type = typeOf(node.getChild(0));
        for (int index = 1; index < node.getChildCount(); index++) {
            type = typeOfMember(type.toClass(), node.getChild(index));
        }
        return type;
    }

    private static ResolvableType typeOfMember(Class<?> owner, SpelNode member) {
        if (member instanceof MethodReference call && call.getChildCount() == 0) {
            return resultOf(owner, call.getName()).orElse(ResolvableType.NONE);
        }
        if (!(member instanceof PropertyOrFieldReference property)) {
            return ResolvableType.NONE;
        }
        String name = property.getName();
        return resultOf(owner, "get" + StringUtils.capitalize(name))
                .or(() -> resultOf(owner, name))
                .or(() -> Optional.ofNullable(ReflectionUtils.findField(owner, name))
                        .map(field -> ResolvableType.forField(field, owner)))
                .orElse(ResolvableType.NONE);
    }

    private static Optional<ResolvableType> resultOf(Class<?> owner, String name) {
        return Optional.ofNullable(ReflectionUtils.findMethod(owner, name))
                .map(method -> ResolvableType.forMethodReturnType(method, owner));
    }

    private static boolean isPlus(SpelNode node) {
        return node instanceof OpPlus && node.getChildCount() == 2;
    }
}
