package io.leasehold;

/** What the application's SQL does to its transaction. {@code sql.rs} has the values of {@code control}. */
record Effects(String control, boolean commitsImplicitly) {
    static Effects of(String sql, Fence.Dialect dialect) {
        Request request = new Request().text(dialect.name()).text(Request.wellFormed(sql));
        Reply reply = Native.invoke(Native::sqlEffects, Native.NO_HANDLE, request);
        String control = reply.text();
        // Java does not ask whether the SQL writes, or which table.
        reply.flag();
        reply.text();
        return new Effects(control, reply.flag());
    }
}
