CREATE TABLE "accounts" (
	"id" uuid PRIMARY KEY DEFAULT gen_random_uuid() NOT NULL,
	"mail" text NOT NULL,
	"salt" text NOT NULL,
	"hash" text NOT NULL,
	CONSTRAINT "accounts_mail_unique" UNIQUE("mail")
);
--> statement-breakpoint
CREATE TABLE "charges" (
	"key" text PRIMARY KEY NOT NULL,
	"invoice" text NOT NULL,
	"cents" integer NOT NULL
);
--> statement-breakpoint
CREATE TABLE "deliveries" (
	"id" text PRIMARY KEY NOT NULL,
	"account" uuid NOT NULL,
	"state" text NOT NULL,
	"attempts" integer NOT NULL,
	"status" integer
);
--> statement-breakpoint
CREATE TABLE "endpoints" (
	"account" uuid PRIMARY KEY NOT NULL,
	"url" text NOT NULL,
	"secret" text NOT NULL
);
--> statement-breakpoint
CREATE TABLE "mails" (
	"id" text PRIMARY KEY NOT NULL,
	"to" text NOT NULL,
	"subject" text NOT NULL
);
--> statement-breakpoint
CREATE TABLE "subscriptions" (
	"account" uuid PRIMARY KEY NOT NULL,
	"state" text NOT NULL,
	"until" timestamp with time zone
);
