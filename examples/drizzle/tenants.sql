CREATE ROLE shop_tenant;
--> statement-breakpoint
GRANT shop_tenant TO CURRENT_USER;
--> statement-breakpoint
GRANT USAGE ON SCHEMA muon TO shop_tenant;
--> statement-breakpoint
GRANT SELECT, INSERT, UPDATE, DELETE ON invoices, muon.muon_outbox, muon.muon_handled TO shop_tenant;
--> statement-breakpoint
ALTER TABLE invoices ENABLE ROW LEVEL SECURITY;
--> statement-breakpoint
CREATE POLICY own_invoices ON invoices TO shop_tenant
  USING (customer_id = current_setting('shop.tenant')::uuid);
