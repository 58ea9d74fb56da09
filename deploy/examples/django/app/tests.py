import socket
from functools import cache
from unittest import mock

import tenantry
from django.contrib.auth.models import User
from django.db import transaction

from . import guard
from .models import Document, Member
from .testcase import NodeTestCase


class EditorTestCase(NodeTestCase):  # It never commits. The node reads inside its transaction.
    @classmethod
    def setUpTestData(cls):
        cls.ann = User.objects.create(username="ann")
        Member.objects.create(org="acme", user=cls.ann, role="editor")

    def setUp(self):
        self.client.force_login(self.ann)

    def post(self, org="acme"):
        return self.client.post(f"/{org}/docs")


class DocumentTests(EditorTestCase):
    def test_an_editor_writes(self):
        self.assertContains(self.post(), "ok")

    def test_a_lost_role_counts_at_once(self):
        self.assertContains(self.post(), "ok")
        Member.objects.update(role="viewer")
        self.assertContains(self.post(), "operation_not_permitted", status_code=403)

    def test_a_role_holds_in_one_organization(self):
        self.assertContains(self.post("globex"), "user_unknown", status_code=403)

    def test_a_row_names_the_tenant(self):
        ours = Document.objects.create(org="acme", text="our plan")
        theirs = Document.objects.create(org="globex", text="their plan")
        self.assertContains(self.client.get(f"/docs/{ours.pk}"), "our plan")
        self.assertContains(self.client.get(f"/docs/{theirs.pk}"), "user_unknown", status_code=403)

    def test_a_removal_counts_until_it_is_rolled_back(self):
        with transaction.atomic():
            Member.objects.all().delete()
            self.assertContains(self.post(), "user_unknown", status_code=403)
            transaction.set_rollback(True)
        self.assertContains(self.post(), "ok")


class InvitationTests(EditorTestCase):
    def invite(self, username, role):
        return self.client.post("/acme/members", {"username": username, "role": role})

    def test_a_manager_invites(self):
        Member.objects.update(role="manager")
        bob = User.objects.create(username="bob")
        self.assertContains(self.invite("bob", "editor"), "ok")
        self.client.force_login(bob)
        self.assertContains(self.post(), "ok")

    def test_an_editor_does_not(self):
        response = self.invite("ann", "manager")
        self.assertContains(response, "operation_not_permitted", status_code=403)

    def test_a_removed_manager_stays_out(self):
        # "tenantry dev" is never behind. This plays production in the moment after a change.
        ask = guard.client.authorize
        remember = cache(ask)

        def behind(*question, current):
            return ask(*question, current=True) if current else remember(*question)

        Member.objects.update(role="manager")
        with mock.patch.object(guard.client, "authorize", behind):
            self.assertContains(self.invite("ann", "manager"), "ok")
            Member.objects.all().delete()
            self.assertContains(self.invite("ann", "manager"), "user_unknown", status_code=403)
        self.assertFalse(Member.objects.exists())


class GuardTests(EditorTestCase):
    def test_without_a_login(self):
        self.client.logout()
        self.assertEqual(self.post().status_code, 401)

    def test_with_an_invalid_tenant(self):
        self.assertEqual(self.post("a:b").status_code, 400)

    def test_without_a_node(self):
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            nowhere = tenantry.Client(f"http://127.0.0.1:{closed.getsockname()[1]}")
            with mock.patch.object(guard, "client", nowhere), self.assertLogs(guard.__name__):
                self.assertEqual(self.post().status_code, 503)

    def test_with_a_refused_token(self):
        refused = tenantry.TokenRefused("not authenticated")
        with mock.patch.object(guard.client, "authorize", side_effect=refused):
            with self.assertLogs(guard.__name__):
                self.assertEqual(self.post().status_code, 503)
