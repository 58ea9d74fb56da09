set role app;
CREATE TYPE "Role" AS ENUM ('OWNER', 'MEMBER');
CREATE TABLE "User" ("id" TEXT PRIMARY KEY, "email" TEXT NOT NULL, "lockedAt" TIMESTAMP(3), "signedInAt" TIMESTAMP(3));
CREATE TABLE "Team" ("id" TEXT PRIMARY KEY, "slug" TEXT NOT NULL);
CREATE TABLE "CustomRole" ("id" TEXT PRIMARY KEY, "teamId" TEXT NOT NULL REFERENCES "Team" ON DELETE CASCADE,
  "name" TEXT NOT NULL, "permissions" TEXT[]);
CREATE TABLE "Member" ("id" SERIAL PRIMARY KEY, "teamId" TEXT NOT NULL REFERENCES "Team" ON DELETE CASCADE,
  "userId" TEXT NOT NULL REFERENCES "User" ON DELETE CASCADE, "role" "Role" NOT NULL DEFAULT 'MEMBER',
  "customRoleId" TEXT REFERENCES "CustomRole");
CREATE UNIQUE INDEX "User_email_key" ON "User"("email");
CREATE UNIQUE INDEX "Team_slug_key" ON "Team"("slug");
CREATE UNIQUE INDEX "CustomRole_teamId_name_key" ON "CustomRole"("teamId", "name");
CREATE UNIQUE INDEX "Member_teamId_userId_key" ON "Member"("teamId", "userId");

insert into "User" values ('u1', 'u1@example.com'), ('u2', 'u2@example.com');
insert into "Team" values ('t1', 'acme'), ('t2', 'beta');
insert into "CustomRole" values ('r1', 't1', 'Reader', '{docs.read}');
insert into "Member" values (1, 't1', 'u1', 'MEMBER', 'r1'), (2, 't2', 'u1', 'OWNER', null), (3, 't2', 'u2', 'MEMBER', null);
