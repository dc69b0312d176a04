// Append this to schema.ts.
export const invoices = pgTable("invoices", {
  id: uuid().primaryKey().defaultRandom(),
  customerId: uuid("customer_id").notNull().references(() => customers.id),
  cents: integer().notNull(),
});

export const Invoice = createSelectSchema(invoices);
export const NewInvoice = createInsertSchema(invoices).omit({ id: true });
