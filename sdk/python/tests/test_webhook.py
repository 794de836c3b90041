import base64
import hmac
import json
import time
from datetime import UTC, datetime

import pytest
from werkzeug.datastructures import Headers

from rlstore import LimitWarning, WebhookError, verify_webhook

DATA = {"policy": "api", "key": "café", "limit_name": "month", "threshold": "80%", "used": 800, "limit": 1000}
BODY = json.dumps({"type": "limit.warning", "timestamp": "2026-12-27T10:00:00Z", "data": DATA}, ensure_ascii=False)


def secret(key):
    return f"whsec_{base64.b64encode(key).decode()}\n"


def signed(body, age=0):
    at = str(int(time.time()) - age)
    macs = [hmac.digest(key, f"msg_1.{at}.{body}".encode(), "sha256") for key in (b"older", b"new")]
    signatures = " ".join(f"v1,{base64.b64encode(mac).decode()}" for mac in macs)
    return {"Webhook-Id": "msg_1", "webhook-timestamp": at, "webhook-signature": signatures}


def test_a_webhook_passes_with_any_of_its_secrets():
    warning = LimitWarning("msg_1", datetime(2026, 12, 27, 10, tzinfo=UTC), **DATA, unit=None)
    assert verify_webhook(secret(b"older"), signed(BODY), BODY) == warning
    assert verify_webhook(secret(b"next") + secret(b"new"), Headers(signed(BODY)), BODY.encode()) == warning


def test_a_changed_old_or_foreign_webhook_is_refused():
    for headers, body, message in [
        (signed(BODY), BODY.replace("800", "801"), "signature"),
        (signed(BODY) | {"Webhook-Id": "msg_2"}, BODY, "signature"),
        (signed(BODY) | {"webhook-signature": "v1,é"}, BODY, "signature"),
        ({}, BODY, "no webhook-id"),
        (signed(BODY, 400), BODY, "timestamp"),
        (signed(BODY, -900), BODY, "timestamp"),
        (signed("[]"), "[]", "not a warning"),
    ]:
        with pytest.raises(WebhookError, match=message):
            verify_webhook(secret(b"new"), headers, body)
    with pytest.raises(WebhookError, match="signature"):
        verify_webhook(secret(b"other"), signed(BODY), BODY)
    with pytest.raises(TypeError, match="raw"):
        verify_webhook(secret(b"new"), signed(BODY), json.loads(BODY))
    for bad in (None, "", "whsec_"):
        with pytest.raises(ValueError, match="whsec_"):
            verify_webhook(bad, signed(BODY), BODY)
