"""The page on which a customer orders."""

from django.contrib.auth.decorators import login_required
from django.db import transaction
from django.forms import modelform_factory
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render

from shop import jobs
from shop.models import Order

OrderForm = modelform_factory(Order, fields=["article"])


@login_required
def orders(request: HttpRequest) -> HttpResponse:
    form = OrderForm(request.POST or None, instance=Order(customer=request.user))
    if form.is_valid():
        with transaction.atomic():
            jobs.submit_on_commit(form.save())
        return redirect("orders")
    own = Order.objects.filter(customer=request.user).order_by("pk")
    return render(request, "shop/orders.html", {"form": form, "orders": own})
