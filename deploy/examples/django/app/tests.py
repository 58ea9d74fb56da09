import multiprocessing
import socket
from unittest import mock

import redis
from django.contrib.auth.models import User
from django.db import transaction
from django.test import TransactionTestCase

from . import guard
from .models import Member


class EditorTestCase(TransactionTestCase):  # TestCase never commits, so a node would see no rows
    def setUp(self):
        self.ann = User.objects.create(username="ann")
        Member.objects.create(org="acme", user=self.ann, role="editor")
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

    def test_a_node_sees_only_commits(self):
        with transaction.atomic():
            Member.objects.create(org="globex", user=self.ann, role="editor")
            self.assertContains(self.post("globex"), "user_unknown", status_code=403)
        self.assertContains(self.post("globex"), "ok")


class GuardTests(EditorTestCase):
    def test_without_a_login(self):
        self.client.logout()
        self.assertEqual(self.post().status_code, 401)

    def test_with_an_invalid_tenant(self):
        self.assertEqual(self.post("a:b").status_code, 400)

    def test_without_a_node(self):
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            nowhere = redis.Redis(*closed.getsockname())
            with mock.patch.object(guard, "client", nowhere), self.assertLogs(guard.__name__):
                self.assertEqual(self.post().status_code, 503)

    def test_with_a_stale_yes(self):
        stale = guard.authorize("acme", "docs.write", str(self.ann.pk)) | {"freshness": "stale"}
        with mock.patch.object(guard.client, "execute_command", return_value=stale):
            with self.assertLogs(guard.__name__):
                self.assertEqual(self.post().status_code, 503)

    def test_after_a_fork(self):
        def ask(operation, want):
            for _ in range(100):
                answer = guard.authorize("acme", operation, str(self.ann.pk))
                self.assertEqual(answer["allowed"], want)

        self.post()  # opens a connection; two processes on it would get each other's answers
        child = multiprocessing.get_context("fork").Process(target=ask, args=("billing.pay", False))
        child.start()
        ask("docs.write", True)
        child.join()
        self.assertEqual(child.exitcode, 0)
