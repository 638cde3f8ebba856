package io.leasehold.spring;

import io.leasehold.JsonCodec;
import java.lang.reflect.Type;
import java.util.function.Function;
import org.springframework.beans.factory.BeanFactory;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.json.JsonMapper;

/** A codec on Jackson 3, which Spring Boot 4 uses. This class is loaded only if the application has that. */
record Jackson3(JsonMapper mapper, Type type) implements JsonCodec<Object> {
    static boolean hasBean(BeanFactory beans) {
        return beans.getBeanProvider(JsonMapper.class).getIfUnique() != null;
    }

    static Function<Type, JsonCodec<Object>> codecs(BeanFactory beans) {
        JsonMapper mapper = beans.getBeanProvider(JsonMapper.class)
                .getIfUnique(() -> JsonMapper.builder().findAndAddModules().build());
        return type -> new Jackson3(mapper, type);
    }

    @Override
    public String toJson(Object value) {
        return mapper.writerFor(mapper.constructType(type)).writeValueAsString(value);
    }

    @Override
    public Object fromJson(String json) {
        // A time keeps its offset.
        return mapper.readerFor(mapper.constructType(type)).without(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .readValue(json);
    }
}
