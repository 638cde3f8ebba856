package io.leasehold.spring;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import io.leasehold.JsonCodec;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.Optional;
import java.util.function.Function;
import org.springframework.beans.factory.BeanFactory;

/** A codec on Jackson 2, which Spring Boot 3 uses. This class is loaded only if the application has that. */
record Jackson2(ObjectMapper mapper, Type type) implements JsonCodec<Object> {
    static boolean hasBean(BeanFactory beans) {
        return bean(beans).isPresent();
    }

    static Function<Type, JsonCodec<Object>> codecs(BeanFactory beans) {
        ObjectMapper mapper = bean(beans).orElseGet(() -> new ObjectMapper().findAndRegisterModules());
        return type -> new Jackson2(mapper, type);
    }

    @Override
    public String toJson(Object value) throws IOException {
        // A timestamp would lose a time's offset.
        return mapper.writerFor(mapper.constructType(type)).without(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
                .writeValueAsString(value);
    }

    @Override
    public Object fromJson(String json) throws IOException {
        return mapper.readerFor(mapper.constructType(type))
                .without(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE).readValue(json);
    }

    /** A mapper of XML or YAML has the same class. */
    private static Optional<ObjectMapper> bean(BeanFactory beans) {
        return Optional.ofNullable(beans.getBeanProvider(ObjectMapper.class).getIfUnique())
                .filter(mapper -> "JSON".equals(mapper.getFactory().getFormatName()));
    }
}
